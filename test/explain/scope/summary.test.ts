import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { diagnosisOf } from '../../../src/explain/scope/diagnosis.ts'
import { plainText, zonedTime } from '../../../src/explain/words.ts'
import type { Overview, ScopeView } from '../../../src/explain/views.ts'
import { concluded, summaryOf } from '../../support/explain/concluded.ts'
import {
  BLOCKED,
  BLOCKED_WITHOUT_LEASES,
  CALM,
  INCIDENT,
  LATE,
  NOW,
  QUIET,
  SETTINGS,
  SILENT,
  clock,
  entry,
  iso,
} from '../../support/explain/fixtures.ts'

const lines = (overview: Overview) => {
  const { title, text, problems, groups } = summaryOf(concluded(overview))
  const scopes = groups.flatMap(({ title, scopes }) => [
    title,
    ...scopes.map(({ scope, text }) => `  ${scope}: ${text}`),
  ])
  return [title, text, ...problems.map((problem) => problem.title), ...scopes]
}

const HEALTHY = `5,000 writes have passed the fence since ${zonedTime(NOW - 3_600_000, NOW)}.`

const ALLOWED = 'are waiting for the previous ones.'

describe('the first thing to read', () => {
  it('is the long waits, and then the short ones', () => {
    assert.deepEqual(lines(INCIDENT), [
      'New owners are blocked in two scopes.',
      `The new owners of "/jobs/204" and "/jobs/17" ${ALLOWED}`,
      'Blocked',
      '  /jobs/17: worker-c has waited for 4 min 34 s',
      '  /jobs/204: worker-x has been silent for 2 h',
      'Continues automatically',
      '  /jobs/202: worker-q has waited for 2 s',
      'Writes refused',
      '  /jobs/88: 4 writes of worker-k, stale token, 5 min 30 s ago',
    ])
  })

  it('is a wait that outlasts what the settings allow, and only that needs action', () => {
    const unseen = { ...BLOCKED, writes: [] }
    const renewed = { ...LATE, asking: [{ holder: 'worker-n', since: iso('03:00') }] }
    const judge = (view: ScopeView, time: string) => {
      const settings = { ...SETTINGS, longestWaitMs: 605_000 }
      const { findings } = concluded({ ...CALM, settings, busy: [view], now: iso(time) })
      const isOverdue = /longer than the settings allow/.test(
        plainText(diagnosisOf(view, settings, clock(time)).verdict),
      )
      assert.equal(isOverdue, findings[0]?.kind === 'scopes_stuck')
      return findings.map(({ severity, kind }) => `${severity} ${kind}`).join()
    }
    assert.equal(judge(BLOCKED, '03:15:40'), 'warning scopes_waiting')
    assert.equal(judge(BLOCKED, '03:17:00'), 'action scopes_stuck')
    assert.equal(judge(unseen, '03:18:00'), 'warning scopes_waiting')
    assert.equal(judge(unseen, '03:19:00'), 'action scopes_stuck')
    assert.equal(judge(renewed, '03:12:40'), '')
    assert.equal(judge(renewed, '03:14:00'), 'action scopes_stuck')
    // The time in the queue for the lease does not count.
    const queued = { ...unseen, asking: [{ holder: 'worker-c', since: iso('01:00') }] }
    assert.equal(judge(queued, '03:12:40'), 'warning scopes_waiting')
    assert.deepEqual(lines({ ...CALM, busy: [BLOCKED], now: iso('03:17:00') }).slice(0, 3), [
      'One scope is stuck.',
      'New owners have waited for longer than the settings allow in "/jobs/17".',
      'Stuck',
    ])
  })

  it('is not an owner who has long written, and waits for a moment at another replica', () => {
    const wrote = entry('03:12:00', { event: 'write', token: '43' })
    const { waits, history } = BLOCKED_WITHOUT_LEASES
    const view = {
      ...BLOCKED_WITHOUT_LEASES,
      writes: [],
      waits: waits.map((wait) => ({ ...wait, since: iso('03:12:39') })),
      history: [wrote, ...history.filter(({ event }) => event !== 'barrier_timeout')],
    }
    assert.equal(lines({ ...CALM, busy: [view] })[0], 'All is well.')
  })

  it('is that all is well, if it is', () => {
    assert.deepEqual(lines(CALM), [
      'All is well.',
      HEALTHY,
      'Writes refused',
      '  /jobs/88: 4 writes of worker-k, stale token, 5 min 30 s ago',
      'New owners',
      '  /jobs/1031: worker-d, 2 min 20 s ago',
      '  /jobs/17: worker-c, 4 min 34 s ago',
      '  /jobs/5: worker-m, 13 min ago',
    ])
  })

  it('is a failure of the fence itself, if there is one', () => {
    const trouble = 'the store cannot commit: the disk is full'
    assert.deepEqual(lines({ ...INCIDENT, trouble }).slice(0, 3), [
      'The store cannot be used.',
      'The store cannot commit: the disk is full.',
      'New owners are blocked in two scopes.',
    ])
    const replicas = [{ address: '10.0.0.8:8080', trouble: 'does not respond' }]
    assert.deepEqual(lines({ ...CALM, replicas }).slice(0, 2), [
      'The writes of a replica are missing here.',
      'The replica 10.0.0.8:8080 does not respond.',
    ])
  })

  it('does not count those who wait in line, or a takeover of a few seconds, as stuck', () => {
    const inLine = { ...LATE, asking: [{ holder: 'worker-n', since: iso('03:00') }] }
    const since = iso('03:12:36')
    const writes = BLOCKED.writes.map((write) => ({ ...write, since, silentSince: since }))
    const fresh = { ...BLOCKED, writes, raisedAt: since, asking: [{ holder: 'worker-c', since }] }
    assert.deepEqual(lines({ ...CALM, recent: [], busy: [inLine, fresh] }), [
      'All is well.',
      HEALTHY,
      'Continues automatically',
      '  /jobs/17: worker-c has waited for 4 s',
      'Queued for a lease',
      '  /jobs/88: worker-n has waited for 12 min',
    ])
  })

  it('is a new owner who has just begun to wait, if the API has long been silent', () => {
    const since = iso('03:12:36')
    const fresh = { ...BLOCKED, raisedAt: since, asking: [{ holder: 'worker-c', since }] }
    assert.deepEqual(lines({ ...CALM, recent: [], busy: [fresh] }).slice(0, 2), [
      'New owners are blocked in one scope.',
      'The new owner of "/jobs/17" is waiting for the previous one.',
    ])
  })

  it('is an API that does not respond, even if nobody waits for that', () => {
    const slow = {
      ...BLOCKED,
      mark: '42',
      waiting: 0,
      asking: [],
      raisedBy: { holder: 'worker-b' },
    }
    assert.deepEqual(lines({ ...CALM, recent: [], busy: [slow] }), [
      'Writes in one scope have no response yet.',
      'The API has been silent for a long time in "/jobs/17".',
      'No response yet',
      '  /jobs/17: mark 42, raised 4 min 34 s ago by worker-b',
    ])
  })

  it('lists a scope once, and a write that was let through before a refused one', () => {
    const write = { scope: '/jobs/88', remote: '10.1.4.9' }
    const recent = [
      entry('03:01:10', { ...write, event: 'stale_write', result: 'observed' }),
      entry('03:01:09', { ...write, event: 'write_refused', result: 'missing' }),
      entry('03:01:08', {
        ...write,
        scope: '/jobs/7',
        event: 'write_refused',
        result: 'malformed',
      }),
      entry('03:01:07', {
        ...write,
        scope: '/jobs/9',
        event: 'unissued_write',
        result: 'observed',
      }),
    ]
    assert.deepEqual(lines({ ...CALM, recent }).slice(2), [
      'Writes let through',
      '  /jobs/88: 1 write of 10.1.4.9, stale token, 11 min ago',
      '  /jobs/9: 1 write of 10.1.4.9, token not issued, 11 min ago',
      'Writes refused',
      '  /jobs/7: 1 write of 10.1.4.9, malformed token, 11 min ago',
    ])
  })

  it('is a scope that an operator has closed to its only owner', () => {
    const late = entry('03:01:10', {
      event: 'stale_write',
      until: '03:12:38',
      count: 900,
      token: '7',
      mark: '50',
      remote: '10.1.4.9',
    })
    const closed = {
      ...QUIET,
      scope: '/jobs/5',
      mark: '50',
      raisedAt: iso('03:01:05'),
      raisedBy: { by: 'alice' },
      history: [late],
    }
    assert.deepEqual(lines({ ...CALM, leases: false, recent: [], busy: [closed] }), [
      'Nobody can write to one scope.',
      'In "/jobs/5", an operator has locked out the last owner, and there is no new one yet.',
      'Locked out manually',
      '  /jobs/5: mark 50, raised 11 min ago by alice',
    ])
    const next = entry('03:12:30', { event: 'write', token: '50', remote: '10.1.4.7' })
    const taken = { ...closed, history: [next, late] }
    assert.equal(lines({ ...CALM, recent: [], busy: [taken] })[0], 'All is well.')
  })

  it('does not say how many wait if it does not know', () => {
    const busy = Array.from({ length: 100 }, (_, i) => ({ ...SILENT, scope: `/jobs/${i}` }))
    assert.deepEqual(lines({ ...INCIDENT, busy }).slice(0, 2), [
      'New owners are blocked in 100 or more scopes.',
      `The new owners of "/jobs/0", "/jobs/1", "/jobs/2" and others ${ALLOWED}`,
    ])
  })
})
