/** `refused` in the overview, and the names that were not allowed. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { countRefused } from '../../../src/explain/findings/route-table.ts'
import { MAX_REFUSED_NAME } from '../../../src/evidence/records/examples.ts'
import { MAX_REFUSED_NAMES } from '../../../src/evidence/records/refused.ts'
import { until } from '../../support/poll.ts'
import { connect } from '../../support/raw-client.ts'
import { Recorded } from '../../evidence/records/recorded.ts'
import { stage } from '../../support/explain/stage.ts'
import { after, assertEach, play, replicas, restart } from './story.ts'

const ALL = { path: '/**', declare: ['report'] }
const DECLARED = { routes: [ALL] }

const writesOf = (it: Recorded) => countRefused(it.evidence()).writes
const namesOf = (it: Recorded) => countRefused(it.evidence()).names
const misname = (it: Recorded, refusedName: string) =>
  play(it, 'unscoped', { write: { refusedName } })

test('the writes of the last 26 hours count, if they were refused for anything but a stale token', () => {
  assertEach((story) => [String(writesOf(after(story)))], {
    '12 x missing, unmatched /x, unissued, busy': '15',
    'stale, superseded, repeated, 200, 500, unreachable, reset': '0',
    '12 x missing, 24h, 12 x missing': '24',
    '12 x missing, 24h, 12 x missing, 24h, 12 x missing': '24',
    '12 x missing, 26h': '0',
  })
})

test('a write that was only observed is not lost', () => {
  const it = new Recorded({ observe: true })
  it.record('PUT /jobs/1', 'missing', 'observed')
  assert.equal(writesOf(it), 0)
})

test('the count covers all replicas, and outlasts a restart and a change of the routes', () => {
  const [one, other] = replicas()
  play(one, '3 x missing')
  play(other, '4 x missing')
  assert.equal(countRefused(one.evidence(other.recorder.read())).writes, 7)
  assert.equal(writesOf(restart(restart(one), DECLARED)), 3)
})

test('a name is shown for 26 hours, no longer than the history, and until a route allows it', () => {
  const it = misname(new Recorded(DECLARED), 'backup')
  assert.deepEqual(namesOf(play(restart(it, DECLARED), '25h')), ['backup'])
  assert.deepEqual(namesOf(play(restart(it, DECLARED), '26h, 1s')), [])
  assert.deepEqual(
    namesOf(play(restart(it, { ...DECLARED, history: { keep: '1d' } }), '24h, 1s')),
    [],
  )
  it.reload({ routes: [{ ...ALL, declare: ['report', 'backup'] }] })
  assert.deepEqual(namesOf(it), [])
})

test('only a few names are kept, and only their start', () => {
  const it = new Recorded(DECLARED)
  for (let i = 0; i < 9; i++) misname(it, `${i}`.repeat(1_000))
  const names = namesOf(it)
  assert.deepEqual(
    [names.length, names[0]],
    [MAX_REFUSED_NAMES, `${'0'.repeat(MAX_REFUSED_NAME)}…`],
  )
})

test('writes, invalid writes and lease requests are counted once each, with their names', async (t) => {
  const it = await stage(t, { ...DECLARED, leases: true })
  const lease = (body: unknown) =>
    it.send('POST /_fencing/leases', undefined, undefined, {
      headers: { 'Content-Type': 'application/json' },
      body: JSON.stringify(body),
    })
  const statuses = []
  for (const name of ['bakup', 'bakup', 'old'])
    statuses.push(
      await it.send('PUT /a', 1, undefined, { headers: { 'Fencing-Token-Scope': name } }),
    )
  for (const body of [{ scope: 'report' }, { scope: 'report' }, { scope: 'reprot' }])
    statuses.push(await lease(body))
  for (const body of [{ scope: 'report', ttl: 'x' }, { scope: 7 }, null])
    statuses.push(await lease(body))
  assert.equal(statuses.map(({ status }) => status).join(), '400,400,400,201,409,400,400,400,400')
  for (const method of ['PUT', 'GET']) {
    const client = await connect(t, it.port)
    client.send(`${method} /a b HTTP/1.1\r\nHost: a\r\n\r\n`)
    await until(() => client.received.includes(' 400 '))
  }
  const { refused, routes } = await it.overview()
  assert.deepEqual(refused, {
    writes: 4,
    leases: 4,
    names: ['bakup', 'old', 'reprot'],
    until: '2026-03-03T09:14:09.000Z',
  })
  const rows = routes.flatMap(({ refusals }) =>
    refusals.map(({ count, name }) => `${count} ${name}`),
  )
  assert.deepEqual(rows, ['2 bakup', '1 old'])
})

test('a request for a lease counts as one while the lease service is off', async (t) => {
  const it = await stage(t)
  await it.send('POST /_fencing/leases')
  assert.deepEqual((await it.overview()).refused, {
    writes: 0,
    leases: 1,
    names: [],
    until: '2026-03-03T09:14:01.000Z',
  })
})
