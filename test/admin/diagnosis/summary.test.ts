import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import type { Overview } from '../../../src/admin/views.ts'
import { summaryOf } from '../../../src/admin/diagnosis/diagnosis.ts'
import { BLOCKED, CALM, INCIDENT, LATE, QUIET, SILENT, entry, iso } from './fixtures.ts'

const lines = (overview: Overview) => {
  const { title, text, groups } = summaryOf(overview)
  const scopes = groups.flatMap(({ title, scopes }) => [
    title,
    ...scopes.map(({ name, text }) => `  ${name}: ${text}`),
  ])
  return [title, text, ...scopes]
}

describe('the first thing to read', () => {
  it('is what is stuck, and then what is not', () => {
    assert.deepEqual(lines(INCIDENT), [
      'Two scopes are stuck.',
      'The fence holds. The other 1,202 scopes are not stuck.',
      'Stuck',
      '  /jobs/17: worker-c has waited for 4 min 34 s',
      '  /jobs/204: worker-x has been silent for 2 h',
      'Continues automatically',
      '  /jobs/202: worker-q, in 2 s',
      'Late writes refused',
      '  /jobs/88: worker-k, 4 times since 03:01',
    ])
    const [title, text] = lines({ ...INCIDENT, busy: [BLOCKED], total: 2 })
    assert.equal(title, 'One scope is stuck.')
    assert.equal(text, 'The fence holds. The other scope is not stuck.')
  })

  it('is that all is well, if it is', () => {
    assert.deepEqual(lines(CALM), [
      'All is well.',
      'The fence holds. 1,204 scopes, none is stuck.',
      'Late writes refused',
      '  /jobs/88: worker-k, 4 times since 03:01',
      'New owners',
      '  /jobs/1031: worker-d, since 03:10',
      '  /jobs/17: worker-c, since 03:08',
      '  /jobs/5: worker-m, since 02:59',
    ])
  })

  it('is a failure of the fence itself, if there is one', () => {
    const trouble = 'the store cannot commit: the disk is full'
    assert.deepEqual(lines({ ...INCIDENT, trouble }).slice(0, 2), [
      'Something is wrong with the fence.',
      'The store cannot commit: the disk is full. Two scopes are stuck.',
    ])
    const replicas = [{ address: '10.0.0.8:8080', trouble: 'no response within 2 s' }]
    assert.deepEqual(lines({ ...CALM, replicas }).slice(0, 2), [
      'One replica does not respond.',
      '10.0.0.8:8080: no response within 2 s. Writes in flight there are not shown.',
    ])
  })

  it('does not count those who wait in line, or a takeover of a few seconds, as stuck', () => {
    const inLine = { ...LATE, asking: [{ holder: 'worker-n', since: iso('03:00') }] }
    const since = iso('03:12:36')
    const fresh = { ...BLOCKED, raisedAt: since, asking: [{ holder: 'worker-c', since }] }
    assert.deepEqual(lines({ ...CALM, recent: [], busy: [inLine, fresh] }), [
      'All is well.',
      'The fence holds. 1,204 scopes, none is stuck.',
      'Continues automatically',
      '  /jobs/17: worker-c has waited for 4 s',
      'Queued for a lease',
      '  /jobs/88: worker-n, when worker-m is done',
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
      'One write has no response yet.',
      'The API has worked on it for 6 min 20 s. Nobody has to wait for that.',
      'No response yet',
      '  /jobs/17: worker-b, for 6 min 20 s',
    ])
  })

  it('does not call it a success if late writes went on because a route only observes', () => {
    const recent = [
      entry('03:01:10', {
        event: 'stale_write',
        scope: '/jobs/88',
        result: 'observed',
        remote: '10.1.4.9',
      }),
    ]
    assert.deepEqual(lines({ ...CALM, recent }), [
      'Late writes are let through.',
      'Their route only observes, so old owners can overwrite what newer ones have written.',
      'Late writes let through',
      '  /jobs/88: 10.1.4.9, at 03:01',
    ])
  })

  it('is an API that takes no connections, as long as it refuses them', () => {
    const refused = (until: string) =>
      entry('03:01:10', {
        event: 'write_refused',
        until,
        result: 'unreachable',
        scope: '/jobs/5',
        remote: '10.1.4.9',
      })
    assert.deepEqual(lines({ ...CALM, recent: [refused('03:12:38')] }), [
      'The API could not be reached.',
      'The last write failed 2 s ago. If the API is down, start it. Then clients can try again.',
      'Other writes refused',
      '  /jobs/5: 10.1.4.9, with the API unreachable',
    ])
    assert.equal(lines({ ...CALM, recent: [refused('03:10:00')] })[0], 'All is well.')
    assert.match(
      lines({ ...INCIDENT, recent: [refused('03:12:38')] })[1] ?? '',
      /Two scopes are stuck\.$/,
    )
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
    assert.deepEqual(lines({ ...CALM, recent: [], busy: [closed] }), [
      'Nobody can write to one scope.',
      'An operator has locked out the last owner, which still uses its old token. There is no new owner yet.',
      'Locked out manually',
      '  /jobs/5: 10.1.4.9 still uses an old token',
    ])
    const next = entry('03:12:30', { event: 'write', token: '50', remote: '10.1.4.7' })
    const taken = { ...closed, history: [next, late] }
    assert.equal(lines({ ...CALM, recent: [], busy: [taken] })[0], 'All is well.')
  })

  it('does not say how many are stuck if it does not know', () => {
    const busy = Array.from({ length: 100 }, (_, i) => ({ ...SILENT, scope: `/jobs/${i}` }))
    assert.deepEqual(lines({ ...INCIDENT, busy }).slice(0, 2), [
      '100 or more scopes are stuck.',
      'The fence holds.',
    ])
  })
})
