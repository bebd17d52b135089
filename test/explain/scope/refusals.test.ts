/** How a diagnosis lists writes that were refused or forwarded without a fence, and what it advises. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { diagnosisOf } from '../../../src/explain/scope/diagnosis.ts'
import { historyLinesOf } from '../../../src/explain/scope/history-lines.ts'
import { remedyFor } from '../../../src/explain/remedies/remedies.ts'
import type { ScopeView } from '../../../src/explain/views.ts'
import { historyTable } from '../../../src/cli/output/history.ts'
import type { HistoryEntry } from '../../../src/evidence/history/history.ts'
import { LATE, NOW, QUIET, SETTINGS, entry, iso } from '../../support/explain/fixtures.ts'

const OWNED = { ...QUIET, scope: '/jobs/5', mark: '2', raisedAt: iso('03:00'), history: [] }

const sent = (noted: Parameters<typeof entry>[1]) =>
  entry('03:10:00', { remote: '10.1.4.9', method: 'PUT', path: '/jobs/5', ...noted })

function diagnose(history: readonly HistoryEntry[], view: ScopeView = OWNED) {
  const { advice } = diagnosisOf({ ...view, history }, SETTINGS, NOW)
  return {
    steps: advice.map(({ text }) => text),
    advice: advice.map(({ text, why }) => `${text} ${why}`),
    isNothing: advice.some(({ isNothing }) => isNothing),
    table: historyTable({ columns: undefined, colours: false }, false)(
      historyLinesOf(history),
      NOW,
    ),
  }
}

const stepsFor = (cause: string) =>
  remedyFor(cause, { who: '10.1.4.9', scope: OWNED.scope }).map(({ text }) => text)

const REASONS = [
  'missing',
  'malformed',
  'ambiguous',
  'unscoped',
  'forbidden',
  'repeated',
  'unavailable',
]

const FORWARDED = [
  ...REASONS.map((result) => sent({ event: 'write_passed', result })),
  sent({ event: 'stale_write', result: 'observed', token: '1', mark: '2' }),
  sent({ event: 'unissued_write', result: 'observed', token: '9', mark: '2' }),
]

for (const forwarded of FORWARDED) {
  test(`${forwarded.event} ${forwarded.result} would be refused, but was not`, () => {
    const { table, advice } = diagnose([forwarded])
    assert.match(table, /10\.1\.4\.9.*would be refused/)
    assert.doesNotMatch(advice.join(), /mode: enforce|Nothing was sent|did its work/)
  })
}

const STALE = { event: 'stale_write', token: '1', mark: '2' } as const

test('a refused stale write shows the fence at work, unless the mark cannot be from its counter', () => {
  for (const { advice } of [diagnose([sent(STALE)]), diagnose(LATE.history, LATE)]) {
    assert.deepEqual(advice, [
      'Nothing. The fence did its work: it kept stale writes from the API.',
    ])
  }
  const mark = '1700000000'
  const { steps } = diagnose([sent({ ...STALE, mark })], { ...OWNED, mark })
  assert.deepEqual(steps, stepsFor('mark_too_high'))
})

test('a write that timed out may have been applied', () => {
  const timeout = sent({ event: 'outcome_unknown', result: 'timeout', token: '1' })
  assert.deepEqual(diagnose([timeout]).steps, stepsFor('timed_out'))
})

test('"Nothing" is flagged, said once, and not said of a history with gaps', () => {
  const harmless = ['incomplete', 'unreachable', 'unavailable', 'busy'].map((result) =>
    sent({ event: 'write_refused', result }),
  )
  for (const history of [[], harmless]) {
    assert.deepEqual(diagnose(history).advice, ['Nothing. Nobody waits.'])
    assert.equal(diagnose(history).isNothing, true)
  }
  assert.equal(diagnose([sent({ event: 'left_out', result: 'write_refused' })]).isNothing, false)
})

test('the request of merged events is an example', () => {
  const { table } = diagnose([sent({ event: 'write_refused', result: 'missing', count: 2 })])
  assert.match(table, / {2}10\.1\.4\.9 +e\.g\. PUT/)
})

test('of writes that a takeover aborted, those that were never sent are still listed', () => {
  const superseded = sent({ event: 'superseded', token: '1', mark: '2', count: 3 })
  const unknown = sent({ event: 'outcome_unknown', token: '1', result: 'overtaken' })
  assert.match(diagnose([superseded, unknown]).table, /superseded ×2 .*\n.*outcome_unknown +1 +2 /)
})
