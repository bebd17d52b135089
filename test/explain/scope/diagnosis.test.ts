import assert from 'node:assert/strict'
import { describe, it, test } from 'node:test'
import type { ScopeView } from '../../../src/explain/views.ts'
import type { HistoryEvent } from '../../../src/evidence/history/history.ts'
import { diagnosisOf, type Diagnosis } from '../../../src/explain/scope/diagnosis.ts'
import { plainText } from '../../../src/explain/words.ts'
import {
  BLOCKED,
  BLOCKED_WITHOUT_LEASES,
  LATE,
  NOW,
  QUIET,
  SETTINGS,
  SETTLING,
  SILENT,
  clock,
  entry,
  iso,
} from '../../support/explain/fixtures.ts'

const diagnose = (view: ScopeView) => diagnosisOf(view, SETTINGS, NOW)
const verdict = (view: ScopeView) => plainText(diagnose(view).verdict)
const advice = (view: ScopeView) => diagnose(view).advice.map(({ text, why }) => `${text} ${why}`)
const ends = ({ lanes }: Diagnosis) =>
  lanes.map(({ name, token, spans }) => [name, token, spans.at(-1)?.is, spans.at(-1)?.from])

const WAITS_FOR_WRITE =
  'worker-c owns it, but has to wait: a write of worker-b, the previous owner, went to the API and has had no response for 6 min 20 s. It is PUT /jobs/17/result.'

const HOLDS = 'worker-m holds it for another 25 s, and was heard from 5 s ago.'

/** A scope whose tokens come from a lock service, and in which nothing is in flight. */
const IDLE = { ...QUIET, scope: '/jobs/5', mark: '42', raisedAt: iso('01:00'), history: [] }

const leaseEvent = (at: string, event: HistoryEvent, token: string, holder: string) =>
  entry(at, { event, token, holder })

const staleWrite = (at: string, token: string, mark: string) =>
  entry(at, { event: 'stale_write', token, mark, remote: '10.1.4.9' })

describe('a write that gets no response', () => {
  it('is named, with its owner and with who waits for it', () => {
    assert.equal(verdict(BLOCKED), WAITS_FOR_WRITE)
    assert.deepEqual(ends(diagnose(BLOCKED)), [
      ['worker-a', '41', 'over', clock('02:58:30')],
      ['worker-b', '42', 'open', clock('03:06:20')],
      ['worker-c', '43', 'waits', clock('03:08:06')],
    ])
  })

  it('ends by itself, or with the API, but not with the proxy', () => {
    assert.deepEqual(advice(BLOCKED), [
      'Wait for up to 3 min 40 s, until 03:16 UTC. If the API stays silent, the proxy then gives up on the old write, and lets worker-c continue 5 s later. The API may still apply the old write after that.',
      'Or restart the API, if it hangs. That ends the old write, and worker-c continues once it has settled.',
      'Do not restart this proxy. That does not shorten the wait, and interrupts all other writes.',
    ])
  })

  it('holds up a client that tries again and again, also between two attempts', () => {
    assert.equal(verdict(BLOCKED_WITHOUT_LEASES), WAITS_FOR_WRITE)
    const between = { ...BLOCKED_WITHOUT_LEASES, waiting: 0, waits: [] }
    assert.equal(verdict(between), WAITS_FOR_WRITE)
  })

  it('is one wait, however many leases the client was refused meanwhile', () => {
    const attempts = ['44', '45', '46'].map((token, i) =>
      leaseEvent(`03:${9 + i}:00`, 'lease_abandoned', token, 'worker-c'),
    )
    const view = { ...BLOCKED, mark: '47', history: [...attempts.toReversed(), ...BLOCKED.history] }
    assert.deepEqual(
      diagnose(view).lanes.map(({ name, token }) => `${name} ${token ?? ''}`),
      ['worker-a 41', 'worker-b 42', 'worker-c 47'],
    )
  })

  it('is not urgent if no client waits', () => {
    const view = {
      ...BLOCKED,
      mark: '42',
      waiting: 0,
      asking: [],
      raisedBy: { holder: 'worker-b' },
    }
    assert.match(
      verdict(view),
      / One write has had no response for 6 min 20 s, but nobody has to wait for that\./,
    )
  })
})

describe('a lease', () => {
  it('of a silent holder can be ended for those who were refused', () => {
    assert.equal(
      verdict(SILENT),
      'worker-x holds it for another 21 h 57 min, until 01:10 UTC tomorrow, but has not been heard from for 2 h.',
    )
    const { advice, lanes } = diagnose(SILENT)
    assert.deepEqual(advice[0]?.command, { name: 'release', rest: `/jobs/204 ${SILENT.mark}` })
    assert.equal(advice[0].text, 'If worker-x is dead, end its lease.')
    assert.deepEqual(
      lanes.at(0)?.spans.map(({ is }) => is),
      ['owns', 'quiet'],
    )
    assert.equal(lanes.length, 1, 'worker-y was refused, and may have exited')
  })

  it('that expires in seconds needs no operator', () => {
    const lease = {
      holder: 'worker-m',
      token: '42',
      ttlMs: 15_000,
      since: iso('02:52:00'),
      heardAt: iso('03:12:30'),
      until: iso('03:12:45'),
    }
    const asking = [{ holder: 'worker-n', since: iso('03:12:20') }]
    const view = { ...LATE, history: [], lease, asking }
    assert.match(
      verdict(view),
      /^worker-m holds it for another 5 s, but has not been heard from for 10 s\./,
    )
    assert.deepEqual(advice(view), [
      'Nothing. If worker-m stays silent, its lease expires in 5 s, and worker-n gets the scope at once.',
    ])
  })

  it('of an active holder makes others queue', () => {
    const view = {
      ...LATE,
      history: [],
      asking: ['n', 'o', 'p'].map((name) => ({ holder: `worker-${name}`, since: iso('03:10') })),
    }
    assert.equal(
      verdict(view),
      'worker-m holds it for another 25 s, and was heard from 5 s ago. worker-n and two others ask for it.',
    )
  })

  it('is not awaited by those who were refused', () => {
    const history = [entry('03:12:30', { event: 'lease_refused', holder: 'worker-n' })]
    assert.equal(verdict({ ...LATE, history }), HOLDS)
    assert.deepEqual(advice({ ...LATE, history }), ['Nothing. Nobody waits.'])
    const asking = [{ holder: 'worker-n', since: iso('03:12:39') }]
    const waits = diagnose({ ...LATE, history, asking }).lanes.at(-1)?.spans[0]
    assert.equal(waits?.from, clock('03:12:39'), 'an earlier refusal is no part of a wait')
  })

  it('that is over leaves the scope to the next who asks', () => {
    const history = [leaseEvent('03:05:00', 'lease_released', '42', 'worker-m')]
    const { lease, ...free } = { ...LATE, history }
    assert.equal(lease?.holder, 'worker-m')
    assert.equal(verdict(free), 'Nobody holds it. The last owner was worker-m.')
  })
})

describe('an unknown outcome', () => {
  it('holds newer owners up for some seconds', () => {
    assert.equal(
      verdict(SETTLING),
      'worker-q has to wait for up to 2 s: a write of worker-p may still take effect.',
    )
    assert.match(advice(SETTLING).join(), /^Wait 2 s\. After an unknown .* writes\.,Check the log/)
  })
})

test('an invented token makes nobody an owner', () => {
  const invented = entry('03:10:00', {
    event: 'unissued_write',
    token: '99',
    mark: '42',
    remote: '10.1.4.9',
  })
  const { lanes } = diagnose({ ...LATE, history: [invented, ...LATE.history] })
  assert.deepEqual(
    lanes.map(({ token }) => token),
    ['41', '42'],
  )
})

describe('a manual override', () => {
  const overrides = { ...IDLE, mark: '8', raisedAt: iso('03:10'), raisedBy: { by: 'alice' } }

  it('names the operator', () => {
    const raised = entry('03:10:00', {
      event: 'raised_by_hand',
      token: '8',
      mark: '7',
      by: 'alice',
    })
    const view = { ...overrides, history: [raised] }
    assert.equal(diagnose(view).mark, 'mark 8, raised 2 min 40 s ago by alice')
    assert.equal(verdict(view), 'Nobody has taken the scope over since its mark was set.')
    const adviceAfter = (time: string) =>
      advice({ ...view, history: [staleWrite(time, '7', '8'), raised] }).join()
    assert.match(adviceAfter('03:12:00'), /^Let 10\.1\.4\.9 lock again, for a newer token/)
    assert.match(adviceAfter('03:11:00'), /^Nothing\..*needs the token 8 or a higher one/)
  })

  it('is why a holder has lost its lease', () => {
    const history = [
      entry('03:10:00', {
        event: 'released_by_hand',
        token: '8',
        mark: '7',
        holder: 'worker-x',
        by: 'alice',
      }),
      leaseEvent('03:10:00', 'lease_released', '7', 'worker-x'),
      leaseEvent('01:10:04', 'lease_granted', '7', 'worker-x'),
    ]
    const view = { ...overrides, history }
    assert.match(verdict(view), /^Nobody has taken the scope over/)
    assert.deepEqual(ends(diagnose(view)), [['worker-x', '7', 'over', clock('03:10')]])
  })
})

describe('a scope', () => {
  it('without a history has an owner all the same', () => {
    assert.equal(verdict({ ...BLOCKED_WITHOUT_LEASES, history: [] }), WAITS_FOR_WRITE)
    assert.equal(verdict(IDLE), 'Its owner is not known.')
  })

  it('tells workers of one name apart by their tokens', () => {
    const text = JSON.stringify(BLOCKED_WITHOUT_LEASES).replaceAll(/worker-[bc]/g, 'worker')
    assert.match(
      verdict(JSON.parse(text) as ScopeView),
      /^worker owns it, but has to wait: a write of worker \(token 42\), the previous owner,/,
    )
  })

  it('whose mark does not say who raised it has the owner who asked for its lease', () => {
    const { raisedBy, ...view } = BLOCKED
    assert.equal(raisedBy?.holder, 'worker-c')
    assert.deepEqual(diagnose(view).verdict, diagnose(BLOCKED).verdict)
  })

  it('may have to wait for writes that nobody can see', () => {
    const view = { ...BLOCKED, inFlight: 0, writes: [] }
    assert.match(
      verdict(view),
      /^worker-c owns it, but has waited 4 min 34 s for older writes to end\./,
    )
    assert.match(advice(view).join(), /^Wait\. /)
  })
})
