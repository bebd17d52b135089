import assert from 'node:assert/strict'
import { test } from 'node:test'
import { check } from './checker.ts'
import type { Entry, SentRequest } from './history.ts'

type Failure = Extract<Entry, { kind: 'failed' }>

const RESTART: Entry[] = [
  { at: 10_000, kind: 'sidecar', which: 1, does: 'ends' },
  { at: 10_010, kind: 'closing', since: 10_000 },
  { at: 20_000, kind: 'sidecar', which: 1, does: 'stopped cleanly' },
  { at: 23_000, kind: 'ready' },
]

const LATE_CLOSING: Entry = { at: 19_940, kind: 'closing', since: 19_900 }

const ARRIVAL: Entry = { at: 10_020, kind: 'arrived', request: '/a' }

const JOB = {
  kind: 'failed',
  job: '1.1',
  client: 'run',
  scope: 'backup',
  which: 1,
  lacksWait: true,
  hasLease: true,
} as const

function resetAt(at: number, changes: Partial<SentRequest> = {}): Failure {
  const request = {
    path: '/a',
    sentAt: at - 5,
    keepsAlive: true,
    afterDownload: undefined,
    ...changes,
  }
  return { ...JOB, at, startedAt: 0, hasOwned: true, request, why: 'read ECONNRESET' }
}

function resetAfterDownload(endedAt: number, at: number): Entry[] {
  return [{ at: endedAt, kind: 'downloaded', request: '/d' }, resetAt(at, { afterDownload: '/d' })]
}

function unavailableAt(at: number): Failure {
  const why = 'exit code 69: No response'
  return { ...JOB, at, startedAt: at - 500, hasOwned: false, request: undefined, why }
}

const NONE = { violations: 0, resets: 0, unstarted: 0 }

function countsOf(entries: readonly Entry[]) {
  const { violations, resets, unstarted } = check([...RESTART, ...entries])
  return { violations: violations.length, resets: resets.length, unstarted: unstarted.length }
}

const RESETS: Record<string, Entry[]> = {
  'a reset as a stop begins by closing the port': [resetAt(10_002)],
  'a reset as a stop closes the idle connections': [resetAt(11_100)],
  'a reset as the wait after the last download ends': resetAfterDownload(19_700, 19_950),
  'a reset as a stop ends by closing the port': [LATE_CLOSING, resetAt(19_950)],
  'a reset of a repeated request as the port closes': [
    LATE_CLOSING,
    resetAt(19_950, { sentAt: 12_000 }),
  ],
}

for (const [name, entries] of Object.entries(RESETS)) {
  test(`${name} is counted apart`, () => {
    assert.deepEqual(countsOf(entries), { ...NONE, resets: 1 })
  })
}

test('a job without a wait that gets no lease during a restart is counted apart', () => {
  for (const at of [10_100, 21_000, 23_400])
    assert.deepEqual(countsOf([unavailableAt(at)]), { ...NONE, unstarted: 1 })
})

test('only the first request of run --token may give up on a closed port, and only after 15 s', () => {
  const slowRestart: Entry[] = [...RESTART.slice(0, -1), { at: 27_000, kind: 'ready' }]
  const isExcluded = (restart: Entry[], path: string, sentAt: number, hasLease = false) => {
    const failure = {
      ...resetAt(26_000, { path, sentAt }),
      hasLease,
      why: 'status 502: ECONNREFUSED',
    }
    return check([...restart, failure]).violations.length === 0
  }
  assert.equal(isExcluded(slowRestart, '/1.1.1/write', 10_900), true)
  assert.equal(isExcluded(slowRestart, '/1.1.1/write', 10_900, true), false)
  assert.equal(isExcluded(slowRestart, '/1.1.2/write', 10_900), false)
  assert.equal(isExcluded(slowRestart, '/1.1.1/write', 11_100), false)
  assert.equal(isExcluded(RESTART, '/1.1.1/write', 10_900), false)
})

const VIOLATIONS: Record<string, Entry[]> = {
  'a request that reaches the API twice': [ARRIVAL, ARRIVAL],
  'a reset of a request that reaches the API, even later': [resetAt(10_010), ARRIVAL],
  'a reset before a stop': [resetAt(9_990)],
  'a reset in the middle of a stop': [resetAt(15_000)],
  'a reset at the exit, long after the port has closed': [resetAt(19_950)],
  'a reset at the signal, long before the port closes': [LATE_CLOSING, resetAt(10_010)],
  'a reset of a new connection as the idle ones close': [resetAt(11_100, { keepsAlive: false })],
  'a reset straight after a download, as the port closes': resetAfterDownload(10_000, 10_010),
  'a reset straight after a download, at the exit': resetAfterDownload(19_900, 19_950),
  'a late reset after a download, in the middle of a stop': resetAfterDownload(14_000, 15_000),
  'a reset after a stop': [resetAt(22_000)],
  'a reset of a request that was sent well before the stop': [resetAt(10_010, { sentAt: 8_500 })],
  'a reset at another proxy': [{ ...resetAt(10_010), which: 2 }],
  'a reset behind a gateway': [{ ...resetAt(10_010), which: undefined }],
  'a reset that fails the request for a lease': [{ ...resetAt(10_010), request: undefined }],
  'a refused connection': [{ ...resetAt(10_010), why: 'connect ECONNREFUSED' }],
  'a refusal by a stop': [{ ...resetAt(10_010), why: 'status 503: The proxy is stopping' }],
  'exit code 69 before a restart': [unavailableAt(9_990)],
  'exit code 69 after a restart': [unavailableAt(23_600)],
  'exit code 69 of a job with a wait': [{ ...unavailableAt(21_000), lacksWait: false }],
  'exit code 69 of a job that has held its lease': [{ ...unavailableAt(21_000), hasOwned: true }],
  'exit code 75 during a restart': [{ ...unavailableAt(21_000), why: 'exit code 75: taken' }],
  'an operation that fails': [{ at: 1, kind: 'stuck', why: 'a stop was unclean' }],
}

for (const [name, entries] of Object.entries(VIOLATIONS)) {
  test(`${name} is a violation`, () => {
    assert.deepEqual(countsOf(entries), { ...NONE, violations: 1 })
  })
}
