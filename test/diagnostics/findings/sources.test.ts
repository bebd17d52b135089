/** For how long the store, the history and the other replicas may fail before that needs action. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { conclude } from '../../../src/diagnostics/findings/conclude.ts'
import type { Evidence, ReplicaReport } from '../../../src/diagnostics/findings/evidence.ts'
import { failuresIn } from '../../../src/diagnostics/findings/topics/sources.ts'
import { UNKNOWN_ADDRESS } from '../../../src/diagnostics/views.ts'
import { after, factsOf, iso } from './story.ts'

const CALM = after('200', { shutdownTimeout: '20s' }).evidence()
const OWN = CALM.reports[0] ?? assert.fail()

const WAITS = 'the proxy waits for the store, and refuses writes until it responds:'
const STARTS = `${WAITS} the store has not responded yet`
const TAKES_OVER = `${WAITS} fence.db is in use by another process`
const REFUSES = 'new owners are refused until the store works again:'

const aged = (ageMs: number) => ({ digests: {}, isReloaded: false, ageMs })

const session = (address: string | undefined, isSilent: boolean) => ({
  address,
  isSilent,
  hasOtherNames: false,
})

/** The evidence must have one failure. It is a warning until it has lasted, unless it is not tolerated at all. */
function assertTolerated(evidence: Evidence, kind: string, seconds: number): void {
  const [failure = assert.fail(), ...others] = failuresIn(evidence)
  assert.deepEqual([failure.toleratedMs / 1_000, others], [seconds, []], failure.facts.trouble)
  const found = (...lasting: string[]) =>
    conclude({ ...evidence, lasting: new Set(lasting) }).map((one) => `${one.severity} ${one.kind}`)
  assert.deepEqual(found('another'), [`${seconds === 0 ? 'action' : 'warning'} ${kind}`])
  assert.deepEqual(found(failure.key), [`action ${kind}`])
}

function reporting(report: Partial<ReplicaReport>): Evidence {
  return { ...CALM, reports: [OWN, { ...OWN, replica: 'b', ...report }] }
}

test('the code decides, whatever the sentence says', () => {
  for (const [storeCode, seconds] of [
    ['error', 0],
    ['marks_lost', 0],
    ['silent', 0],
    ['slow', 10],
    ['start', 10],
    ['handover', 30],
    ['stop', Infinity],
  ] as const) {
    for (const storeTrouble of ['any words', STARTS])
      assertTolerated(reporting({ storeTrouble, storeCode }), 'store_failing', seconds)
  }
  const slow = reporting({ historyTrouble: 'any words', historyCode: 'slow' })
  assertTolerated(slow, 'history_unreadable', 10)
})

// The tests below have the sentences of 0.3.0 and 0.4.0, which send no code.
test('an error of the store needs action at once, a delay after ten seconds, and a stop never', () => {
  for (const [storeTrouble, seconds] of [
    [`${REFUSES} the disk is full`, 0],
    [`${WAITS} the password is wrong`, 0],
    [`${REFUSES} the store does not respond; it may be overloaded`, 10],
    [`${REFUSES} the store has not responded for 9 s`, 10],
    [`${REFUSES} the store has not responded for 10 s`, 0],
    [`${REFUSES} the store has not responded for 9 s, and the disk is full`, 0],
    ['writes are refused until the store responds: the store has not responded yet', 0],
    [STARTS, 10],
    [TAKES_OVER, 30],
    ['the proxy is stopping, and refuses new requests', Infinity],
  ] as const)
    assertTolerated(reporting({ storeTrouble }), 'store_failing', seconds)
})

test('a start that has already taken too long needs action at the first look', () => {
  for (const [storeTrouble, ageMs, seconds] of [
    [STARTS, 9_999, 10],
    [STARTS, 10_000, 0],
    [TAKES_OVER, 29_999, 30],
    [TAKES_OVER, 30_000, 0],
    [`${REFUSES} the store does not respond; it may be overloaded`, 60_000, 10],
    [`${REFUSES} the store has not responded for 9 s`, 60_000, 10],
  ] as const)
    assertTolerated(reporting({ storeTrouble, fencing: aged(ageMs) }), 'store_failing', seconds)
})

test('an error of the history needs action at once, and a slow query after ten seconds', () => {
  for (const [historyTrouble, seconds] of [
    ['the disk is full', 0],
    ['the history does not respond in time; query one scope or a shorter period', 10],
  ] as const)
    assertTolerated(
      reporting({ historyTrouble, fencing: aged(60_000) }),
      'history_unreadable',
      seconds,
    )
})

test('a replica that cannot be asked gets the time of a stop, and never needs action if it has died', () => {
  for (const [address, sessions, seconds] of [
    ['b', [session('b', false)], 30],
    ['b', [session('b', true), session('b', false)], 30],
    ['b', [session('b', true), session('c', false)], Infinity],
    ['b', [], Infinity],
    [UNKNOWN_ADDRESS, [session(undefined, false)], 0],
  ] as const) {
    const replicas = [{ address, trouble: 'no response' }, { address: 'c' }]
    assertTolerated({ ...CALM, replicas, sessions }, 'replica_unreadable', seconds)
  }
})

test('each source of each replica fails on its own, and is named', () => {
  const troubles = { storeTrouble: 'store', historyTrouble: 'history' }
  const evidence = {
    ...CALM,
    reports: [
      { ...OWN, ...troubles },
      { ...OWN, replica: 'b', ...troubles },
    ],
  }
  assert.equal(new Set(failuresIn(evidence).map(({ key }) => key)).size, 4)
  assert.deepEqual(factsOf(conclude(evidence), 'store_failing', 'replica', 'trouble'), [
    [undefined, 'store'],
    ['b', 'store'],
  ])
})

test('the wait for the writes of an earlier run is a warning, which names the silent replicas', () => {
  const sessions = [
    session('b', true),
    session('b', true),
    session('c', false),
    session(undefined, true),
  ]
  const settling = { kind: 'settling_after_restart', severity: 'warning', until: iso(CALM.now + 1) }
  assert.deepEqual(conclude({ ...CALM, sessions }), [])
  assert.deepEqual(conclude({ ...CALM, settlingMs: 1 }), [{ ...settling, replicas: undefined }])
  assert.deepEqual(conclude({ ...CALM, settlingMs: 1, sessions }), [
    { ...settling, replicas: ['b'] },
  ])
})
