/** For how long the store, the history and the other replicas may fail before that needs action. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { conclude } from '../../../src/explain/findings/conclude.ts'
import type { Evidence } from '../../../src/explain/findings/evidence.ts'
import { failuresIn } from '../../../src/explain/findings/topics/sources.ts'
import type { TroubleCode } from '../../../src/evidence/trouble.ts'
import { UNKNOWN_ADDRESS } from '../../../src/explain/views.ts'
import { after, factsOf, iso } from './story.ts'

type Failure =
  | { readonly storeTrouble: string; readonly storeCode: TroubleCode }
  | { readonly historyTrouble: string; readonly historyCode: TroubleCode }

const CALM = after('200', { shutdownTimeout: '20s' }).evidence()
const OWN = CALM.reports[0] ?? assert.fail()

const session = (address: string | undefined, isSilent: boolean) => ({ address, isSilent })

/** The evidence must have one failure. It is a warning until it has lasted, unless it is not tolerated at all. */
function assertTolerated(evidence: Evidence, kind: string, seconds: number): void {
  const [failure = assert.fail(), ...others] = failuresIn(evidence)
  assert.deepEqual([failure.toleratedMs / 1_000, others], [seconds, []], failure.facts.trouble)
  const found = (...lasting: string[]) =>
    conclude({ ...evidence, lasting: new Set(lasting) }).map((one) => `${one.severity} ${one.kind}`)
  assert.deepEqual(found('another'), [`${seconds === 0 ? 'action' : 'warning'} ${kind}`])
  assert.deepEqual(found(failure.key), [`action ${kind}`])
}

/** The evidence if another replica, which has run for `ageMs`, reports this failure. */
function reporting(failure: Failure, ageMs = 0): Evidence {
  const fencing = { ...OWN.fencing, ageMs }
  return { ...CALM, reports: [OWN, { ...OWN, replica: 'b', fencing, ...failure }] }
}

test('an error of the store needs action at once, a delay after ten seconds, and a stop never', () => {
  for (const [storeCode, seconds] of [
    ['error', 0],
    ['marks_lost', 0],
    ['silent', 0],
    ['slow', 10],
    ['start', 10],
    ['handover', 30],
    ['stop', Infinity],
  ] as const)
    assertTolerated(reporting({ storeTrouble: 'any words', storeCode }), 'store_failing', seconds)
})

test('a start that has already taken too long needs action at the first look', () => {
  for (const [storeCode, ageMs, seconds] of [
    ['start', 9_999, 10],
    ['start', 10_000, 0],
    ['handover', 29_999, 30],
    ['handover', 30_000, 0],
    ['slow', 60_000, 10],
  ] as const)
    assertTolerated(
      reporting({ storeTrouble: 'any words', storeCode }, ageMs),
      'store_failing',
      seconds,
    )
})

test('an error of the history needs action at once, and a slow query after ten seconds', () => {
  for (const [historyCode, seconds] of [
    ['error', 0],
    ['slow', 10],
  ] as const) {
    const evidence = reporting({ historyTrouble: 'any words', historyCode }, 60_000)
    assertTolerated(evidence, 'history_unreadable', seconds)
  }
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
  const troubles = {
    storeTrouble: 'store',
    storeCode: 'error',
    historyTrouble: 'history',
    historyCode: 'error',
  } as const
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
    { kind: 'writes_cut_off', severity: 'warning', at: iso(CALM.now) },
  ])
})
