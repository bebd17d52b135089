import assert from 'node:assert/strict'
import { describe, it, test } from 'node:test'
import type { ScopeView } from '../../../src/diagnostics/views.ts'
import type { HistoryEntry, HistoryEvent } from '../../../src/diagnostics/history/history.ts'
import { diagnosisOf, type Diagnosis } from '../../../src/diagnostics/diagnosis/diagnosis.ts'
import { plainText } from '../../../src/diagnostics/words.ts'
import {
  BLOCKED,
  BLOCKED_WITHOUT_LEASES,
  LATE,
  NOW,
  QUIET,
  SETTINGS,
  SETTLING,
  SILENT,
  entry,
  iso,
} from './fixtures.ts'

const diagnose = (view: ScopeView) => diagnosisOf(view, SETTINGS, NOW)
const verdict = (view: ScopeView) => plainText(diagnose(view).verdict)
const advice = (view: ScopeView) => diagnose(view).advice.map(({ what, why }) => `${what} ${why}`)
const events = ({ events }: Diagnosis) =>
  events.map(({ at, words }) => `${time(at)} ${plainText(words)}`)
const notes = ({ lanes }: Diagnosis) =>
  lanes.map(({ name, token = '', note }) => `${name} ${token}: ${note?.text ?? ''}`)
const time = (at: number) => new Date(at).toTimeString().slice(0, 8)

/** Only BLOCKED has this late write in its history. */
const LATE_WRITE =
  ' worker-a did not notice that it had lost the scope; its late write was refused.'

const WAITS_FOR_WRITE =
  'worker-c owns it, but has to wait: a write of worker-b, the previous owner, went to the API and has had no response for 6 min 20 s.'

/** A scope whose tokens come from a lock service, and in which nothing is in flight. */
const IDLE = { ...QUIET, scope: '/jobs/5', mark: '42', raisedAt: iso('01:00'), history: [] }

const leaseEvent = (at: string, event: HistoryEvent, token: string, holder: string) =>
  entry(at, { event, token, holder })

const staleWrite = (at: string, token: string, mark: string) =>
  entry(at, { event: 'stale_write', token, mark, remote: '10.1.4.9' })

describe('a write that gets no response', () => {
  it('is named, with its owner and with who waits for it', () => {
    assert.equal(verdict(BLOCKED), WAITS_FOR_WRITE + LATE_WRITE)
    assert.deepEqual(notes(diagnose(BLOCKED)), [
      'worker-a 41: late write refused',
      'worker-b 42: no response for 6 min 20 s',
      'worker-c 43: owner, has waited for 4 min 34 s',
    ])
    assert.deepEqual(events(diagnose(BLOCKED)), [
      '03:08:06 worker-c waits for the write of worker-b to end',
      '03:08:06 worker-c takes over with 43; the lease of worker-b had expired',
      '03:06:20 worker-b writes, and the API does not respond',
      '03:02:12 worker-a writes late and is refused; 42 had taken over at 02:58 UTC',
      '02:58:31 worker-b takes over with 42; the lease of worker-a had expired',
      '02:51:00 worker-a is the first owner, with 41',
    ])
  })

  it('ends by itself, or with the API, but not with the proxy', () => {
    assert.deepEqual(advice(BLOCKED), [
      'Wait 3 min 40 s, until 03:16 UTC. The proxy then gives up on the old write, and lets worker-c write 5 s later. The API may still apply the old write after that.',
      'Or restart the API, if it hangs. That ends the old write, and worker-c writes once it has settled.',
      'Do not restart this proxy. That interrupts all other writes, and the API could still be working on the old one.',
    ])
  })

  it('holds up a client that tries again and again, also between two attempts', () => {
    const { events } = diagnose(BLOCKED_WITHOUT_LEASES)
    assert.equal(verdict(BLOCKED_WITHOUT_LEASES), WAITS_FOR_WRITE)
    assert.equal(events[0]?.detail, 'e.g. PUT /jobs/17/result, from 10.1.4.31, tried 9 times')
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
  it('of a silent holder can be ended for those who ask', () => {
    assert.equal(
      verdict(SILENT),
      'worker-x holds it for another 21 h 57 min, until 01:10 UTC tomorrow, but has not been heard from for 2 h. worker-y asks for it.',
    )
    const { advice, lanes } = diagnose(SILENT)
    assert.equal(advice[0]?.command, `fencing-proxy release /jobs/204 ${SILENT.mark}`)
    assert.equal(advice[0].what, 'If worker-x is dead, end its lease.')
    assert.deepEqual(
      lanes.at(0)?.spans.map(({ is }) => is),
      ['owns', 'quiet'],
    )
    assert.deepEqual(events(diagnose(SILENT)), [
      '02:31:00 worker-y asks for the lease',
      '01:12:30 worker-x writes, and is not heard from again',
      '01:10:04 worker-x is the first owner, with 7, for 24 h',
    ])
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
      'worker-m owns it, and was heard from 5 s ago. worker-n and two others ask for it.',
    )
  })

  it('is no longer wanted by those who have had it since they were refused', () => {
    const refused = entry('03:10:00', { event: 'lease_refused', holder: 'worker-n' })
    const granted = leaseEvent('03:11:00', 'lease_granted', '41', 'worker-n')
    assert.match(verdict({ ...LATE, history: [refused] }), /worker-n asks for it\.$/)
    assert.equal(verdict({ ...LATE, history: [granted, refused] }), 'worker-m owns it.')
  })

  it('that is over leaves the scope to the next who asks', () => {
    const history = [leaseEvent('03:05:00', 'lease_released', '42', 'worker-m')]
    const { lease, ...free } = { ...LATE, history }
    assert.equal(lease?.holder, 'worker-m')
    assert.equal(
      verdict(free),
      'Nobody holds it. The last owner was worker-m; it released its lease at 03:05 UTC (7 min 40 s ago).',
    )
  })
})

describe('an unknown outcome', () => {
  it('holds newer owners up for some seconds', () => {
    assert.equal(
      verdict(SETTLING),
      'The API aborted a write of worker-p, so nobody knows whether it took effect. worker-q owns the scope now and continues in 2 s.',
    )
    assert.deepEqual(advice(SETTLING), [
      'Nothing. The API gets another 2 s to finish what it may have received. Then worker-q writes.',
    ])
  })
})

describe('refused writes', () => {
  it('that came too late show the fence at work', () => {
    assert.equal(
      verdict(LATE),
      'worker-m owns it, and has written recently. worker-k did not notice that it had lost the scope; its four late writes were refused.',
    )
    assert.deepEqual(advice(LATE), [
      'Nothing. The fence did its work. If it happens often, give worker-k a longer lease, or find out what pauses it.',
    ])
    assert.deepEqual(events(diagnose(LATE)).slice(0, 1), [
      '03:07:10 worker-k writes late and is refused, 4 times since 03:01 UTC; 42 had taken over at 02:52 UTC',
    ])
  })

  it('that were forwarded in observe mode are not reported as fenced', () => {
    const history = LATE.history.map((one) =>
      one.event === 'stale_write' ? { ...one, result: 'observed' } : one,
    )
    assert.match(
      verdict({ ...LATE, history }),
      /its four late writes were forwarded, but would be refused in enforce mode\.$/,
    )
    assert.match(advice({ ...LATE, history }).join(), /^Check this scope's data in the API\./)
  })

  it('for another reason come with the remedy', () => {
    const told = (noted: Partial<HistoryEntry>) => {
      const history = [
        { ...entry('03:10:00', { event: 'write_refused', remote: '10.1.4.9' }), ...noted },
      ]
      return [verdict({ ...LATE, history }), ...advice({ ...LATE, history })]
    }
    assert.deepEqual(told({ result: 'missing' }), [
      'worker-m owns it. 10.1.4.9 wrote without a token, 2 min 40 s ago; that was refused.',
      'Make 10.1.4.9 send its token. Each write needs the whole token of its lock or lease.',
    ])
    assert.match(
      told({ event: 'unissued_write', token: '99' }).join(),
      /Make 10\.1\.4\.9 take a lease on this scope/,
    )
    assert.match(
      told({ event: 'unissued_write', result: 'observed' }).join(),
      /not issued for this scope, .* forwarded, but would be refused in enforce mode/,
    )
    assert.match(
      told({ result: 'constructor' }).join(),
      /10\.1\.4\.9 wrote \(constructor\), .* was refused/,
    )
  })

  it('are perhaps those of the right owner, if tokens come from elsewhere', () => {
    const invented = entry('03:10:00', {
      event: 'takeover',
      token: '9999',
      mark: '42',
      remote: '10.1.4.7',
    })
    const late = entry('03:12:00', {
      event: 'stale_write',
      until: '03:12:39',
      count: 900,
      token: '42',
      mark: '9999',
      remote: '10.1.4.9',
    })
    const owned = entry('01:00:00', { event: 'takeover', token: '42', remote: '10.1.4.9' })
    const view = { ...IDLE, mark: '9999', raisedAt: iso('03:10'), history: [late, invented, owned] }
    assert.deepEqual(advice(view), [
      'If 10.1.4.9 is an old owner, stop it. It keeps writing, although each response says that the scope has a newer owner.',
      'If it is the right one, give it a token above 9999. A client has written with that token. If your lock service now counts lower, raise the generation of the tokens.',
    ])
    assert.match(
      advice({ ...view, raisedBy: { holder: 'worker-b' } }).join(),
      /^Stop 10\.1\.4\.9\./,
    )
  })

  it('of an owner that is new point to a lock service that counts from lower numbers again', () => {
    const late = staleWrite('03:10:00', '3', '42')
    const view = { ...IDLE, history: [late] }
    assert.match(
      advice(view).join(),
      /If 10\.1\.4\.9 is a new owner, raise the generation of the tokens\./,
    )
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
    assert.equal(
      verdict(view),
      'alice raised its mark to 8 at 03:10 UTC (2 min 40 s ago). Nobody has taken the scope over since.',
    )
    assert.deepEqual(events(diagnose(view)), ['03:10:00 alice raises the mark to 8'])
    const late = staleWrite('03:11:00', '7', '8')
    assert.match(
      events(diagnose({ ...view, history: [late, raised] }))[0] ?? '',
      /is refused; the mark had been set to 8$/,
    )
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
    assert.equal(
      verdict(view),
      'alice ended the lease of worker-x at 03:10 UTC (2 min 40 s ago). Nobody has taken the scope over since.',
    )
    assert.deepEqual(events(diagnose(view)), [
      '03:10:00 alice ends the lease of worker-x',
      '01:10:04 worker-x is the first owner, with 7',
    ])
    assert.deepEqual(notes(diagnose(view)), ['worker-x 7: owner until 03:10'])
  })
})

describe('a scope', () => {
  it('without a history has an owner all the same', () => {
    assert.equal(verdict({ ...BLOCKED_WITHOUT_LEASES, history: [] }), WAITS_FOR_WRITE)
    assert.equal(verdict(IDLE), 'token 42 owns it.')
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
