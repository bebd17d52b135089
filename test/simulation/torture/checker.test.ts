import assert from 'node:assert/strict'
import { describe, test } from 'node:test'
import { check, countBeyondSettle, stretch } from './checker.ts'
import type { NewEvent, Happening } from './history.ts'
import { report } from './report.ts'

/** Fixed histories. Each has one thing that the checker must find, or must accept. */

const PROMISED = { settleMs: 600, responseTimeoutMs: 800 }

/** The response timeout of a write that was sent then is over at 0, so only the end of its exchange counts. */
const LONG_AGO = -PROMISED.responseTimeoutMs
const SCOPE = '/jobs/1'

type At = (happened: NewEvent) => Happening
const at =
  (ms: number): At =>
  (happened) => ({ at: ms, ...happened })

/** When each step of a write happened. Steps that are left out did not happen. */
interface Moments {
  readonly sent: number
  readonly begun?: number
  readonly applied?: number
  readonly responded?: number
  readonly received?: number
  readonly left?: number
  readonly broken?: number
  readonly status?: number
  readonly result?: string
  readonly worksOn?: boolean
  readonly port?: number
  readonly appliedBytes?: number
}

function write(id: string, token: number, moments: Moments): Happening[] {
  const { sent, begun, applied, responded, received, left, broken, worksOn = false } = moments
  const { status = 200, result = 'accepted', port = token, appliedBytes = 10 } = moments
  const scope = SCOPE
  const happenings: (Happening | undefined)[] = [
    at(sent)({ kind: 'sent', write: id, scope, token: `${token}`, bytes: 10, how: '', faults: [] }),
    begun === undefined
      ? undefined
      : at(begun)({ kind: 'begun', write: id, scope, token: `${token}`, port }),
    applied === undefined
      ? undefined
      : at(applied)({ kind: 'applied', write: id, bytes: appliedBytes }),
    responded === undefined ? undefined : at(responded)({ kind: 'responded', write: id, worksOn }),
    received === undefined
      ? undefined
      : at(received)({ kind: 'received', write: id, status, result }),
    left === undefined ? undefined : at(left)({ kind: 'left', write: id }),
    broken === undefined ? undefined : at(broken)({ kind: 'broken', write: id, why: 'reset' }),
  ]
  return happenings.filter((happening) => happening !== undefined)
}

/** A successful write, which takes less than 50 ms from `start`. */
const ordinary = (id: string, token: number, start: number) =>
  write(id, token, {
    sent: start,
    begun: start + 10,
    applied: start + 20,
    responded: start + 30,
    received: start + 40,
  })

function verdict(...parts: readonly Happening[][]) {
  return check(
    parts.flat().sort((a, b) => a.at - b.at),
    PROMISED,
  )
}

const ruleOf = (...parts: readonly Happening[][]) => verdict(...parts)?.rule

const crash = (ends: number, killed: number, starts: number, runs: number): Happening[] => [
  at(ends)({ kind: 'sidecar', does: 'ends' }),
  at(killed)({ kind: 'sidecar', does: 'killed' }),
  at(starts)({ kind: 'sidecar', does: 'starts' }),
  at(runs)({ kind: 'sidecar', does: 'runs' }),
]

test('writes in order, with a stale one among them, violate nothing', () => {
  const stale = write('c', 1, { sent: 250, received: 260, status: 409, result: 'stale' })
  assert.equal(verdict(ordinary('a', 1, 0), ordinary('b', 2, 100), stale), undefined)
})

test('writes of one token may overlap, in any order', () => {
  assert.equal(verdict(ordinary('a', 1, 0), ordinary('b', 1, 5), ordinary('c', 1, 12)), undefined)
})

test('the report of a violation shows what led to it, and how to repeat the run', () => {
  const happenings = [...ordinary('b', 2, 0), ...ordinary('a', 1, 100)]
  const load = { seconds: 5, seed: 9, workers: 2, scopes: 1, replicas: 1, checkEverySeconds: 1 }
  const text = report(
    { ...load, faults: [], leases: 'outside', store: 'sqlite' },
    { happenings, violation: verdict(happenings), beyondSettle: 0, folder: undefined },
  )
  assert.match(text, /VIOLATION of rule [^]*begun +write a[^]*Again: npm run torture .*--seed 9 /)
})

for (const status of [202, 502, 504]) {
  describe(`the API works on after a ${status}`, () => {
    const open = { sent: 0, begun: 10, responded: 100, status, worksOn: true }
    const older = write('a', 1, { ...open, received: 110, applied: 300 })

    test('a newer write must wait until settle has passed since the response', () => {
      assert.equal(ruleOf(older, ordinary('b', 2, 150)), 1)
      assert.equal(ruleOf(older, ordinary('b', 2, 680)), 2)
      assert.equal(ruleOf(older, ordinary('b', 2, 690)), undefined)
    })

    test('it must also wait if the client has disconnected', () => {
      assert.equal(ruleOf(write('a', 1, { ...open, left: 50 }), ordinary('b', 2, 150)), 2)
    })

    test('the same token may go on writing', () => {
      assert.equal(ruleOf(older, ordinary('b', 1, 150)), undefined)
    })

    test('a write that lands after settle is not held against the proxy', () => {
      const late = write('a', 1, { ...open, received: 110, applied: 900 })
      assert.equal(ruleOf(late, ordinary('b', 2, 720)), undefined)
    })
  })
}

describe('rules 1 and 2', () => {
  test('an older write that is applied after a newer one breaks rule 1', () => {
    const late = write('a', 1, { sent: 0, begun: 5, applied: 200, responded: 210, received: 220 })
    const found = verdict(late, ordinary('b', 2, 50))
    assert.equal(found?.rule, 1)
    assert.equal(found.at, 200)
    assert.deepEqual(found.writes, ['a', 'b'])
    assert.match(found.message, /^a \(token 1\) was applied 130\.0 ms after b \(token 2\)$/)
  })

  test('a newer write that begins before the older one has its response breaks rule 2, though nothing went backwards', () => {
    const slow = write('a', 1, { sent: 0, begun: 5, applied: 6, responded: 100, received: 110 })
    assert.equal(ruleOf(slow, ordinary('b', 2, 50)), 2)
    assert.equal(ruleOf(slow, ordinary('b', 2, 91)), undefined)
  })

  test('an older write that begins after a newer one breaks rule 2 at the latest when it gets its response', () => {
    const newer = ordinary('b', 2, 0)
    const older = write('a', 1, { sent: 0, begun: 45, applied: 46, responded: 47, received: 48 })
    assert.equal(ruleOf(newer, older), 1)
  })

  const aborted = {
    sent: LONG_AGO,
    begun: 10,
    applied: 12,
    received: 102,
    status: 502,
    result: 'unknown',
  }
  const cut = [at(100)({ kind: 'cut', port: 1 })]

  test('after an unknown outcome, a newer write must not begin before settle has passed since the connection broke', () => {
    assert.equal(ruleOf(write('a', 1, aborted), cut, ordinary('b', 2, 680)), 2)
    assert.equal(ruleOf(write('a', 1, aborted), cut, ordinary('b', 2, 690)), undefined)
  })

  test('after an unknown outcome, the response timeout and settle add up', () => {
    const recent = write('a', 1, { ...aborted, sent: 0 })
    assert.equal(ruleOf(recent, cut, ordinary('b', 2, 1_380)), 2)
    assert.equal(ruleOf(recent, cut, ordinary('b', 2, 1_395)), undefined)
  })

  test('that the upstream sent a response, which was lost, shortens nothing', () => {
    const unusedResponses = write('a', 1, { ...aborted, responded: 20 })
    assert.equal(ruleOf(unusedResponses, cut, ordinary('b', 2, 300)), 2)
  })

  test('a cut of an earlier connection from the same port is not taken for its end', () => {
    const earlier = [at(LONG_AGO - 50)({ kind: 'cut', port: 1 })]
    assert.equal(ruleOf(earlier, write('a', 1, aborted), cut, ordinary('b', 2, 600)), 2)
  })

  test('a write aborted by a newer owner settles from the moment at which the newer one was sent, at the earliest', () => {
    const superseded = write('a', 1, {
      sent: LONG_AGO,
      begun: 10,
      received: 60,
      status: 409,
      result: 'superseded',
    })
    const newer = (begun: number) => write('b', 2, { sent: 50, begun })
    assert.equal(ruleOf(superseded, newer(640)), 2)
    assert.equal(ruleOf(superseded, newer(651)), undefined)
  })

  test('silence of the upstream settles from the response timeout on', () => {
    const timedOut = write('a', 1, {
      sent: 0,
      begun: 10,
      received: 805,
      status: 504,
      result: 'unknown',
    })
    assert.equal(ruleOf(timedOut, ordinary('b', 2, 1_380)), 2)
    assert.equal(ruleOf(timedOut, ordinary('b', 2, 1_395)), undefined)
  })

  test('a client that disconnects ends nothing: newer writes begin when the exchange is over', () => {
    const left = write('a', 1, { sent: 0, begun: 10, applied: 12, left: 20, responded: 300 })
    assert.equal(ruleOf(left, ordinary('b', 2, 100)), 2)
    assert.equal(ruleOf(left, ordinary('b', 2, 300)), undefined)
  })

  test('after a crash, the response timeout and settle add up', () => {
    const inFlight = write('a', 1, { sent: 0, begun: 10, applied: 12, broken: 51 })
    const restart = crash(50, 52, 60, 300)
    assert.equal(ruleOf(inFlight, restart, ordinary('b', 2, 1_380)), 2)
    assert.equal(ruleOf(inFlight, restart, ordinary('b', 2, 1_395)), undefined)
    assert.equal(ruleOf(inFlight, restart, ordinary('b', 1, 310)), undefined, 'the same token')
  })

  test('what lands after settle has passed is not the fault of the sidecar, and is counted', () => {
    const landsLate = write('a', 1, { ...aborted, applied: 900 })
    const newer = ordinary('b', 2, 705)
    assert.equal(verdict(landsLate, cut, newer), undefined)
    const all = [landsLate, cut, newer].flat().sort((a, b) => a.at - b.at)
    assert.equal(countBeyondSettle(all, PROMISED), 1)
    assert.equal(ruleOf(landsLate, cut, ordinary('b', 2, 600)), 1, 'but beginning early is')
  })

  test('other scopes are no concern', () => {
    const slow = write('a', 1, { sent: 0, begun: 5, applied: 6, responded: 100, received: 110 })
    const elsewhere = ordinary('b', 2, 50).map((it) =>
      'scope' in it ? { ...it, scope: '/x' } : it,
    )
    assert.equal(verdict(slow, elsewhere), undefined)
  })
})

describe('rule 3', () => {
  const good = { sent: 0, begun: 10, applied: 20, responded: 30, received: 40 }
  const notApplied = { sent: 0, begun: 10, responded: 30, received: 40 }
  const notResponded = { sent: 0, begun: 10, applied: 20, received: 40 }
  const cases: [string, Happening[]][] = [
    ['2xx without being applied', write('a', 1, notApplied)],
    ['2xx that the upstream never gave', write('a', 1, notResponded)],
    ['2xx before it was applied', write('a', 1, { ...good, applied: 50 })],
    ['2xx with a part of its body applied', write('a', 1, { ...good, appliedBytes: 9 })],
    ['applied twice', [...write('a', 1, good), at(60)({ kind: 'applied', write: 'a', bytes: 10 })]],
    [
      'sent to the upstream twice',
      [
        ...write('a', 1, good),
        at(60)({ kind: 'begun', write: 'a', scope: SCOPE, token: '1', port: 9 }),
      ],
    ],
    [
      'sent with another token',
      write('a', 1, good).map((it) => (it.kind === 'begun' ? { ...it, token: '2' } : it)),
    ],
    ['sent by nobody', [at(5)({ kind: 'begun', write: 'x', scope: SCOPE, token: '1', port: 9 })]],
    ['busy, but forwarded', write('a', 1, { ...good, status: 503, result: 'busy' })],
    ['unreachable, but forwarded', write('a', 1, { ...good, status: 502, result: 'unreachable' })],
    [
      'superseded, but applied',
      [
        ...write('a', 1, {
          sent: 0,
          begun: 10,
          applied: 20,
          received: 40,
          status: 409,
          result: 'superseded',
        }),
        ...write('b', 2, { sent: 5 }),
      ],
    ],
  ]
  for (const [name, happenings] of cases) {
    test(name, () => assert.equal(ruleOf(happenings), 3))
  }

  test('an unknown outcome may have been applied or not; a response of the upstream that is not 2xx, too', () => {
    const unknown = { sent: 0, begun: 10, received: 40, status: 502, result: 'unknown' }
    assert.equal(verdict(write('a', 1, unknown)), undefined)
    assert.equal(verdict(write('a', 1, { ...unknown, applied: 20 })), undefined)
    assert.equal(verdict(write('a', 1, { ...notApplied, status: 413 })), undefined)
  })
})

describe('rule 4', () => {
  const stale = write('a', 1, { sent: 100, received: 110, status: 409, result: 'stale' })

  test('a 409 although no higher token was sent, or not yet', () => {
    assert.equal(ruleOf(stale), 4)
    assert.equal(ruleOf(stale, write('b', 1, { sent: 90 })), 4)
    assert.equal(ruleOf(stale, write('b', 2, { sent: 120 })), 4)
    assert.equal(ruleOf(stale, write('b', 2, { sent: 90 })), undefined)
  })
})

describe('rule 5', () => {
  const marks = (ms: number, found: Record<string, string>) => [
    at(ms + 5)({ kind: 'marks', since: ms, marks: found }),
  ]

  test('a mark that is lower after a restart than a response, a 409 or a write at the upstream showed before', () => {
    const restart = crash(50, 52, 60, 300)
    assert.equal(ruleOf(ordinary('a', 2, 0), restart, marks(310, { [SCOPE]: '1' })), 5)
    assert.equal(ruleOf(ordinary('a', 2, 0), restart, marks(310, {})), 5)
    assert.equal(ruleOf(ordinary('a', 2, 0), restart, marks(310, { [SCOPE]: '2' })), undefined)
    assert.equal(ruleOf(ordinary('a', 2, 0), restart, marks(310, { [SCOPE]: '7' })), undefined)
    const onlyBegun = write('a', 2, { sent: 0, begun: 10 })
    assert.equal(ruleOf(onlyBegun, restart, marks(310, { [SCOPE]: '1' })), 5)
    const named = [
      ...write('a', 2, { sent: 0 }),
      ...write('b', 1, { sent: 1, received: 9, status: 409, result: 'stale' }),
    ]
    assert.equal(ruleOf(named, restart, marks(310, { [SCOPE]: '1' })), 5)
  })

  test('a mark that was not acknowledged may be lost', () => {
    const withoutResponse = write('a', 2, { sent: 0, broken: 51 })
    assert.equal(ruleOf(withoutResponse, crash(50, 52, 60, 300), marks(310, {})), undefined)
  })

  test('an old token that is forwarded although a newer one was acknowledged before it was sent', () => {
    const named = [
      ...write('b', 2, { sent: 0 }),
      ...write('c', 1, { sent: 1, received: 9, status: 409, result: 'stale' }),
    ]
    assert.equal(ruleOf(named, write('a', 1, { sent: 10, begun: 15 })), 5)
    assert.equal(ruleOf(named, write('a', 1, { sent: 8, begun: 15 })), undefined)
    const raced = write('a', 1, { sent: 5, received: 60, status: 409, result: 'stale' })
    assert.equal(ruleOf(ordinary('b', 2, 0), raced), undefined)
  })
})

/** When each step of a sidecar's lease happened. Steps that are left out did not happen. */
interface LeaseMoments {
  readonly asked: number
  readonly granted?: number
  readonly held?: number
  readonly lost?: number
  /** Asked for, and confirmed 5 ms later. */
  readonly renewed?: number
  readonly released?: number
}

function lease(id: string, token: number, moments: LeaseMoments): Happening[] {
  const { asked, granted, held, lost, renewed, released } = moments
  const its = { lease: id, scope: SCOPE }
  const happenings: (Happening | undefined)[] = [
    at(asked)({ kind: 'asked', ...its, ttlMs: 100 }),
    granted === undefined ? undefined : at(granted)({ kind: 'granted', ...its, token: `${token}` }),
    held === undefined ? undefined : at(held)({ kind: 'held', ...its }),
    lost === undefined ? undefined : at(lost)({ kind: 'lost', ...its, why: 'no response' }),
    renewed === undefined
      ? undefined
      : at(renewed + 5)({ kind: 'renewed', ...its, since: renewed }),
    released === undefined ? undefined : at(released)({ kind: 'released', ...its }),
  ]
  return happenings.filter((happening) => happening !== undefined)
}

describe('leases of the sidecar', () => {
  const stale = (token: number) =>
    write('w', token, { sent: 100, received: 110, status: 409, result: 'stale' })

  test('rule 4: what refuses a write may be a lease, from its request on', () => {
    assert.equal(ruleOf(stale(1), lease('a', 2, { asked: 105, granted: 130 })), undefined)
    assert.equal(ruleOf(stale(1), lease('a', 2, { asked: 111, granted: 130 })), 4)
  })

  test('rule 4: a request without a response may have raised the mark by one', () => {
    const granted = lease('a', 2, { asked: 0, granted: 10, released: 15 })
    const lost = lease('b', 0, { asked: 20, lost: 50 })
    assert.equal(ruleOf(stale(2), granted, lost), undefined)
    assert.equal(ruleOf(stale(2), granted), 4)
    assert.equal(ruleOf(stale(2), granted, lease('b', 0, { asked: 20, held: 50 })), 4)
  })

  test('rule 4: once a later request was granted, nothing comes of one that was lost', () => {
    const lost = lease('a', 0, { asked: 0, lost: 10 })
    const granted = lease('b', 2, { asked: 20, granted: 30 })
    assert.equal(ruleOf(stale(2), lost, granted), 4)
  })

  test('rule 8: a write aborted by a grant settles from its request on, at the earliest', () => {
    const superseded = write('w', 1, {
      sent: LONG_AGO,
      begun: 10,
      received: 60,
      status: 409,
      result: 'superseded',
    })
    const next = (granted: number) => lease('a', 2, { asked: 50, granted })
    assert.equal(ruleOf(superseded, next(640)), 8)
    assert.equal(ruleOf(superseded, next(651)), undefined)
    const lost = lease('z', 0, { asked: 20, lost: 40 })
    assert.equal(ruleOf(superseded, lost, next(621)), undefined, 'it may have been another')
    const early = lease('z', 0, { asked: LONG_AGO - 40, lost: LONG_AGO - 30 })
    const between = lease('y', 1, {
      asked: LONG_AGO - 20,
      granted: LONG_AGO - 10,
      released: LONG_AGO - 5,
    })
    assert.equal(ruleOf(superseded, early, between, next(640)), 8)
  })

  test('rule 5: a lease whose token is not above what was acknowledged before', () => {
    const first = lease('a', 5, { asked: 0, granted: 10, released: 20 })
    const next = (token: number) => lease('b', token, { asked: 30, granted: 40 })
    assert.equal(ruleOf(first, next(5)), 5)
    assert.equal(ruleOf(first, next(4)), 5)
    assert.equal(ruleOf(first, next(6)), undefined)
    assert.equal(ruleOf(ordinary('w', 6, -100), next(6)), 5)
  })

  test('rule 5: a grant is an acknowledged mark, for writes and after a restart', () => {
    const granted = lease('a', 5, { asked: 0, granted: 10 })
    const marks = (found: string) => [
      at(320)({ kind: 'marks', since: 310, marks: { [SCOPE]: found } }),
    ]
    const restart = crash(50, 52, 60, 300)
    assert.equal(ruleOf(granted, restart, marks('4')), 5)
    assert.equal(ruleOf(granted, restart, marks('5')), undefined)
    assert.equal(ruleOf(granted, write('w', 4, { sent: 11, begun: 20 })), 5)
  })

  test('rule 5: what was issued is not unissued', () => {
    const refused = write('w', 5, { sent: 20, received: 30, status: 403, result: 'unissued' })
    assert.equal(ruleOf(lease('a', 5, { asked: 0, granted: 10 }), refused), 5)
  })

  test('rule 7: a lease that is granted before the last one has ended', () => {
    const first = { asked: 0, granted: 10 }
    const next = lease('b', 2, { asked: 20, granted: 90 })
    assert.equal(ruleOf(lease('a', 1, first), next), 7)
    assert.equal(ruleOf(lease('a', 1, { ...first, released: 80 }), next), undefined)
    assert.equal(ruleOf(lease('a', 1, { ...first, released: 95 }), next), 7)
    const late = lease('b', 2, { asked: 20, granted: 101 })
    assert.equal(ruleOf(lease('a', 1, first), late), undefined)
    assert.equal(ruleOf(lease('a', 1, { ...first, renewed: 50 }), late), 7)
  })

  test('rule 7: a lease that lives when the sidecar ends has its whole time again', () => {
    const held = lease('a', 1, { asked: 0, granted: 10 })
    const restart = crash(50, 52, 60, 70)
    assert.equal(ruleOf(held, restart, lease('b', 2, { asked: 80, granted: 159 })), 7)
    assert.equal(ruleOf(held, restart, lease('b', 2, { asked: 80, granted: 161 })), undefined)
    const over = crash(95, 101, 110, 120)
    assert.equal(ruleOf(held, over, lease('b', 2, { asked: 130, granted: 140 })), undefined)
  })

  test('rule 8: a lease that is granted before an older write has ended', () => {
    const slow = write('w', 1, { sent: 0, begun: 5, applied: 6, responded: 100, received: 110 })
    const next = (granted: number) => lease('b', 2, { asked: 20, granted })
    const found = verdict(slow, next(50))
    assert.equal(found?.rule, 8)
    assert.match(
      found.message,
      /^b \(token 2\) was granted while w \(token 1\) could not have ended/,
    )
    assert.equal(ruleOf(slow, next(101)), undefined)
    assert.equal(ruleOf(slow, lease('b', 1, { asked: -20, granted: 50 })), undefined)
  })

  test('rule 8: settling counts, and so does what is applied after the response', () => {
    const unknown = { sent: LONG_AGO, begun: 10, received: 102, status: 502, result: 'unknown' }
    const cut = [at(100)({ kind: 'cut', port: 1 })]
    const next = (granted: number) => lease('b', 2, { asked: 110, granted })
    assert.equal(ruleOf(write('w', 1, unknown), cut, next(690)), 8)
    assert.equal(ruleOf(write('w', 1, unknown), cut, next(701)), undefined)
    assert.equal(ruleOf(write('w', 1, { ...unknown, applied: 702 }), cut, next(701)), 8)
  })

  test('rule 8: a response ends an overdue write', () => {
    const overdue = { sent: 0, begun: 10, received: 810, status: 504, result: 'unknown' }
    const next = (granted: number) => lease('b', 2, { asked: 820, granted })
    assert.equal(ruleOf(write('w', 1, { ...overdue, responded: 900 }), next(890)), 8)
    assert.equal(ruleOf(write('w', 1, { ...overdue, responded: 900 }), next(910)), undefined)
    assert.equal(ruleOf(write('w', 1, overdue), next(910)), 8)
  })

  test('rule 7: one token for two', () => {
    const first = lease('a', 2, { asked: 0, granted: 30 })
    assert.equal(ruleOf(first, lease('b', 2, { asked: 5, granted: 20 })), 7)
  })
})

describe('several sidecars', () => {
  const rule = (...parts: readonly Happening[][]) =>
    check(
      parts.flat().sort((a, b) => a.at - b.at),
      { ...PROMISED, isShared: true },
    )?.rule
  const sent = { sent: 0, begun: 10 }

  test('rule 4: a lease request that a stopping leader has passed on may have raised the mark', () => {
    const granted = lease('a', 2, { asked: 0, granted: 10, released: 15 })
    const stale = write('w', 2, { sent: 100, received: 110, status: 409, result: 'stale' })
    const refused = lease('b', 0, { asked: 50, held: 200 })
    const stop = (ends: number, stopped: number) => [
      at(ends)({ kind: 'sidecar', which: 1, does: 'ends' }),
      at(stopped)({ kind: 'sidecar', which: 1, does: 'stopped cleanly' }),
    ]
    assert.equal(rule(granted, stale, refused, stop(150, 160)), undefined)
    assert.equal(rule(granted, stale, refused, stop(150, 300)), undefined)
    assert.equal(rule(granted, stale, refused, stop(20, 60)), undefined)
    assert.equal(rule(granted, stale, refused, stop(20, 40)), 4)
    assert.equal(rule(granted, stale, refused, stop(210, 300)), 4)
    assert.equal(rule(granted, stale, refused), 4)
    const next = lease('c', 4, { asked: 210, granted: 220 })
    const later = write('w', 4, { sent: 300, received: 310, status: 409, result: 'stale' })
    assert.equal(rule(granted, refused, stop(150, 160), next, later), 4, 'a later grant ends it')
  })

  test('rule 5: a refusal binds the sidecar that gave it, and a newer write that began binds all', () => {
    const refused = write('r', 1, { sent: 10, received: 20, status: 409, result: 'stale' })
    const older = write('a', 1, { sent: 30, begun: 40, applied: 45, responded: 50, received: 55 })
    const newer = (begun: number) => write('b', 2, { sent: 5, begun, responded: begun + 10 })
    assert.equal(ruleOf(refused, older, newer(60)), 5)
    assert.equal(rule(refused, older, newer(60)), undefined)
    assert.notEqual(rule(refused, older, newer(25)), undefined)
  })

  test('rule 5: a refusal is a proof of what the store has', () => {
    const refused = write('r', 1, { sent: 10, received: 20, status: 409, result: 'stale' })
    const lost = [at(40)({ kind: 'marks', since: 30, marks: { [SCOPE]: '1' } })]
    assert.equal(rule(write('b', 2, { sent: 5 }), refused, lost), 5)
  })

  test('rule 2: a write that a sidecar gives up settles from then on', () => {
    const unknown = write('a', 1, { ...sent, received: 1_001, status: 502, result: 'unknown' })
    const closed = [at(1_000)({ kind: 'closed', port: 1 })]
    assert.equal(rule(unknown, closed, write('b', 2, { sent: 20, begun: 1_300 })), 2)
    assert.equal(rule(unknown, closed, write('b', 2, { sent: 20, begun: 1_601 })), undefined)
  })

  test('rule 2: the others give up what a paused sidecar has in flight, but it must not land later', () => {
    const pause = [at(100)({ kind: 'sidecar', which: 1, does: 'pauses' })]
    const newer = write('b', 2, { sent: 20, begun: 2_700 })
    assert.equal(rule(write('a', 1, sent), newer), 2)
    assert.equal(rule(write('a', 1, sent), pause, newer), undefined)
    assert.equal(rule(write('a', 1, { ...sent, applied: 2_800 }), pause, newer), 2)
  })
})

test('tokens are compared exactly, and by their generation first', () => {
  const of = (token: string, happenings: Happening[]) =>
    happenings.map((it) => ('token' in it ? { ...it, token } : it))
  const newer = of('9007199254740993', ordinary('b', 2, 0))
  const older = of('9007199254740992', write('a', 1, { sent: 45, begun: 50 }))
  assert.equal(ruleOf(newer, older), 2)
  assert.equal(ruleOf(newer, of('1.7', ordinary('c', 3, 45))), undefined)
})

test('rule 6: silence, and what is stuck', () => {
  const silent = [...write('a', 1, { sent: 0 }), at(20_000)({ kind: 'silent', write: 'a' })]
  assert.equal(ruleOf(silent), 6)
  assert.equal(ruleOf([at(5)({ kind: 'stuck', why: 'the sidecar does not stop' })]), 6)
  const { at: end, message } =
    verdict([at(5)({ kind: 'stuck', scope: SCOPE, why: 'no way' })]) ?? {}
  assert.deepEqual([end, message], [5, 'no way'])
  const late = write('a', 1, {
    sent: 0,
    begun: 10,
    received: 11_000,
    status: 504,
    result: 'unknown',
  })
  assert.equal(ruleOf(late, [at(12_000)({ kind: 'calm' })], ordinary('b', 2, 12_100)), undefined)
})

test('of several violations the first is told, and the history that leads to it', () => {
  const late = write('a', 1, { sent: 0, begun: 5, applied: 200, responded: 210, received: 220 })
  const lost = [at(300)({ kind: 'marks', since: 299, marks: {} })]
  const elsewhere = ordinary('z', 1, 0).map((it) => ('scope' in it ? { ...it, scope: '/x' } : it))
  const all = [
    late,
    ordinary('b', 2, 50),
    lost,
    elsewhere,
    ordinary('d', 3, 400),
    crash(52, 53, 54, 55),
  ]
    .flat()
    .sort((x, y) => x.at - y.at)
  const found = check(all, PROMISED)
  assert.equal(found?.rule, 1)
  const led = stretch(all, found)
  assert.deepEqual([led[0]?.at, led.at(-1)?.at], [0, 200])
  assert.ok(
    led.some(({ kind }) => kind === 'sidecar'),
    'what concerns all is in it',
  )
  assert.ok(!led.some((it) => 'write' in it && it.write === 'z'), 'other scopes are not')
})

describe('reads and claims', () => {
  const read = (token: number, sent: number, passed?: number): Happening[] => [
    at(sent)({ kind: 'reading', read: 'r', scope: SCOPE, token: `${token}` }),
    ...(passed === undefined ? [] : [at(passed)({ kind: 'passed', read: 'r', scope: SCOPE })]),
  ]

  test('a read may pass only after every older write has ended', () => {
    assert.equal(ruleOf(ordinary('a', 1, 0), read(2, 12, 35)), undefined)
    assert.equal(ruleOf(ordinary('a', 1, 0), read(2, 12, 15)), 2)
  })

  test('no older write may follow a read', () => {
    assert.equal(ruleOf(read(2, 0, 10), ordinary('a', 1, 20)), 5)
  })

  test('a read must not pass if it was sent after a newer write had begun', () => {
    assert.equal(ruleOf(ordinary('a', 2, 0), read(1, 5, 60)), undefined)
    assert.equal(ruleOf(ordinary('a', 2, 0), read(1, 50, 60)), 5)
  })

  test('a read explains a 409, even if its worker got no response', () => {
    const refused = write('a', 1, { sent: 20, received: 30, status: 409, result: 'stale' })
    assert.equal(ruleOf(refused), 4)
    assert.equal(ruleOf(read(2, 0), refused), undefined)
  })
})
