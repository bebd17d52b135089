/** What a diagnosis says of writes that were refused, forwarded without a fence, or never answered. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { diagnosisOf } from '../../../src/diagnostics/diagnosis/diagnosis.ts'
import { plainText } from '../../../src/diagnostics/words.ts'
import type { ScopeView } from '../../../src/diagnostics/views.ts'
import { historyTable } from '../../../src/cli/output/history.ts'
import type { HistoryEntry } from '../../../src/diagnostics/history/history.ts'
import { BLOCKED, NOW, QUIET, SETTINGS, SETTLING, entry, iso } from './fixtures.ts'

const OWNED = { ...QUIET, scope: '/jobs/5', mark: '2', raisedAt: iso('03:00'), history: [] }

const sent = (noted: Parameters<typeof entry>[1]) =>
  entry('03:10:00', { remote: '10.1.4.9', method: 'PUT', path: '/jobs/5', ...noted })

function diagnose(history: readonly HistoryEntry[], view: ScopeView = OWNED) {
  const { verdict, advice, events } = diagnosisOf({ ...view, history }, SETTINGS, NOW)
  return {
    verdict: plainText(verdict),
    advice: advice.map(({ what, why }) => `${what} ${why}`),
    isNothing: advice.some(({ isNothing }) => isNothing),
    events: events.map(({ words, detail = '' }) => `${plainText(words)} | ${detail}`).join('\n'),
    table: historyTable({ columns: undefined, colours: false }, false)(history, NOW),
  }
}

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
    const { verdict, events, table, advice } = diagnose([forwarded])
    for (const text of [verdict, events, table]) {
      assert.match(text, /10\.1\.4\.9.*would be refused/)
      assert.doesNotMatch(text, /(was|were|is) refused/)
    }
    assert.doesNotMatch(advice.join(), /mode: enforce|Nothing was sent|no refused write/)
  })
}

test('a write that overlapped that of a newer owner needs a check', () => {
  const { verdict, events, isNothing } = diagnose([
    sent({ event: 'write', result: 'overlapped', token: '1' }),
  ])
  assert.match(verdict, /A write of 10\.1\.4\.9 was still open when a newer owner began to write/)
  assert.match(events, /still open when a newer owner begins to write/)
  assert.equal(isNothing, false)
})

test('a write that timed out may land after that of a newer owner', () => {
  const timeout = sent({ event: 'outcome_unknown', result: 'timeout', token: '12' })
  for (const view of [{ ...OWNED, mark: '13' }, SETTLING]) {
    const { verdict, advice, isNothing } = diagnose([timeout], view)
    assert.match(verdict, /The API did not respond to a write of 10\.1\.4\.9/)
    assert.match(advice.join(), /even after a newer owner's write/)
    assert.equal(isNothing, false)
  }
})

test('a blocked scope also reports its refusals', () => {
  const missing = sent({ event: 'write_refused', result: 'missing' })
  const { verdict, advice } = diagnose([missing, ...BLOCKED.history], BLOCKED)
  assert.match(verdict, /has to wait.*late write was refused.*wrote without a token/)
  assert.match(advice.join(), /^Wait .*Make 10\.1\.4\.9 send its token/)
})

test('a refused late write does not hide one that was forwarded', () => {
  const stale = { event: 'stale_write', token: '1', mark: '2' } as const
  const history = [entry('03:11:00', stale), sent({ ...stale, result: 'observed' })]
  const { verdict, isNothing } = diagnose(history)
  assert.match(verdict, /was forwarded.*was refused/)
  assert.equal(isNothing, false)
})

test('any number of senders and reasons makes a short diagnosis', () => {
  const history = Array.from({ length: 150 }, (_, i) =>
    sent({ event: 'write_refused', result: `reason ${i % 50}`, remote: `10.0.0.${i}` }),
  )
  const { verdict, advice } = diagnose(history)
  assert.match(verdict, /10\.0\.0\.0 and two others wrote 3 times .* 44 other reasons/)
  assert.ok(verdict.length < 1_000 && advice.length < 10)
})

test('"Nothing" is flagged, said once, and claims no more than the history shows', () => {
  assert.deepEqual(diagnose([]).advice, [
    'Nothing. Nobody waits, and the history has no refused write in the last hour.',
  ])
  assert.equal(diagnose([]).isNothing, true)
  const harmless = ['incomplete', 'unreachable'].map((result) =>
    sent({ event: 'write_refused', result }),
  )
  assert.equal(diagnose(harmless).advice.length, 1)
  const many = Array.from({ length: 200 }, () => sent({ event: 'write', token: '2' }))
  assert.match(diagnose(many).advice.join(), /no refused write since 03:10 UTC\.$/)
  assert.equal(diagnose([sent({ event: 'left_out', result: 'write_refused' })]).isNothing, false)
})

test('the request of merged events is an example', () => {
  const { events, table } = diagnose([
    sent({ event: 'write_refused', result: 'missing', count: 2 }),
  ])
  assert.match(events, /\| e\.g\. PUT \/jobs\/5, from 10\.1\.4\.9/)
  assert.match(table, / {2}10\.1\.4\.9 +e\.g\. PUT/)
})

test('of writes that a takeover aborted, those that were never sent are still listed', () => {
  const superseded = sent({ event: 'superseded', token: '1', mark: '2', count: 3 })
  const unknown = sent({ event: 'outcome_unknown', token: '1', result: 'overtaken' })
  assert.match(diagnose([superseded, unknown]).table, /superseded ×2 .*\n.*outcome_unknown +1 +2 /)
})
