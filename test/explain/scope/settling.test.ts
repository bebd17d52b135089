import assert from 'node:assert/strict'
import { test } from 'node:test'
import { diagnosisOf } from '../../../src/explain/scope/diagnosis.ts'
import type { ScopeView } from '../../../src/explain/views.ts'
import { concluded, summaryOf } from '../../support/explain/concluded.ts'
import { CALM, NOW, SETTINGS, SETTLING, iso } from '../../support/explain/fixtures.ts'

/** A write of worker-p got a 504. worker-q has waited for 15 s, and has 45 s to go. */
const AFTER_504: ScopeView = {
  ...SETTLING,
  raisedAt: iso('03:12:25'),
  asking: [{ holder: 'worker-q', since: iso('03:12:25') }],
  settling: [{ token: '12', until: iso('03:13:25') }],
  history: SETTLING.history.filter(({ event }) => event === 'lease_granted'),
}

const verdictOf = (view: ScopeView) =>
  diagnosisOf(view, SETTINGS, NOW)
    .verdict.map((part) => (typeof part === 'string' ? part : part.text))
    .join('')

test('a settle of a minute continues automatically, and a much longer one is a warning', () => {
  const [group] = summaryOf({ ...CALM, busy: [AFTER_504] }).groups
  assert.equal(group?.title, 'Continues automatically')
  assert.equal(group.scopes[0]?.text, 'worker-q has waited for 15 s')
  const long = { ...AFTER_504, settling: [{ token: '12', until: iso('03:30:00') }] }
  const { severity, title } = summaryOf(concluded({ ...CALM, busy: [long] }))
  assert.deepEqual([severity, title], ['warning', 'New owners are blocked in one scope.'])
})

test('the diagnosis explains how a write with a response can still be settling', () => {
  assert.match(verdictOf(AFTER_504), /45 s: a write of worker-p may still take effect\./)
  assert.match(diagnosisOf(AFTER_504, SETTINGS, NOW).advice[0]?.why ?? '', /202 or 504/)
})

test('a settling write is shown before any newer owner waits for it', () => {
  const view = { ...AFTER_504, mark: '12', raisedBy: { holder: 'worker-p' }, asking: [] }
  assert.match(verdictOf(view), /so a new owner would wait 45 s\.$/)
  const settled = { ...view, settling: [{ token: '12', until: iso('03:12:30') }] }
  assert.equal(verdictOf(settled), 'worker-p owns it.')
})
