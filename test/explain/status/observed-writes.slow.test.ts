/** What `status` and `show` say while the proxy observes. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { leased } from '../../support/lease/asks.ts'
import { until } from '../../support/poll.ts'
import { connect } from '../../support/raw-client.ts'
import { JOBS, stage } from '../../support/explain/stage.ts'

const OBSERVE = { observe: true }
const OBSERVED = { routes: [{ path: JOBS, mode: 'observe' }] }

test('every write that enforcing would refuse is listed with its reason, method, path and sender', async (t) => {
  const it = await stage(t, OBSERVED)
  await it.repeat(2, 'PUT /jobs/17/state', 5)
  await it.repeat(30, 'PATCH /jobs/17/legacy', undefined, '10.0.0.7')
  await it.send('PUT /jobs/17/state', 'abc', '10.0.0.8')
  await it.send('PUT /jobs/17/state', undefined, '10.0.0.8', {
    headers: { 'Fencing-Token': ['5', '5'] },
  })
  await it.repeat(3, 'POST /jobs/search', 5, '10.0.0.9')
  await it.send('PROPFIND /jobs/17/', undefined, '10.0.0.6')
  await it.send('PUT /jobs/17/state', 4, '10.0.0.2')
  assert.equal(it.api.seen.length, 39)
  await it.expect(
    'action stale_forwarded',
    'warning not_enforcing',
    'action refusals',
    'action refusals',
    'action refusals',
  )
  await it.run('status')
  await it.run('status --verbose')
  await it.run('show /jobs/17')

  const search = { path: '/jobs/search', mode: 'pass' }
  await it.reload({ routes: [search, { path: JOBS }] })
  await it.send('PUT /jobs/17/state', 5)
  await it.expect('note stale_forwarded', 'note refusals', 'note refusals')
  await it.run('status')
  assert.doesNotMatch((await it.run('show /jobs/17')).text, /mode: enforce/)
  it.assertOutput('would-be-refused')
})

test('a pass that the settings ask for is listed, and needs no action', async (t) => {
  const routes = [{ path: JOBS, missingToken: 'pass' }]
  const it = await stage(t, { routes, unmatchedWrites: 'pass' }, OBSERVE)
  await it.send('PUT /jobs/17/state', 5)
  await it.send('PATCH /jobs/17/legacy', undefined, '10.0.0.7')
  await it.send('POST /login', undefined, '10.0.0.8')
  await it.expect('warning not_enforcing', 'note no_route', 'note refusals')
  assert.equal((await it.run('status')).code, 0)

  await it.reload({})
  await it.expect('warning not_enforcing', 'action no_route', 'action refusals')
  await it.run('status')
  it.assertOutput('passes')
})

test('a write that is still open when a newer one begins is reported', async (t) => {
  const it = await stage(t, OBSERVED)
  await it.send('PUT /jobs/17/state', 1)
  const old = it.send('PUT /jobs/17/hang', 1)
  await until(() => it.api.seen.length === 2)
  await it.send('PUT /jobs/18/state', 2, '10.0.0.2')
  await it.send('PUT /jobs/17/state', 1)
  await it.expect('warning not_enforcing')

  await it.repeat(2, 'PUT /jobs/17/state', 2, '10.0.0.2')
  it.api.seen[1]?.res.end()
  await old
  await it.expect('action writes_overlapped', 'warning not_enforcing')
  await it.run('status')
  await it.run('show /jobs/17')
  it.assertOutput('overlap')
})

test('an observed write that times out is reported, also after it has got a route', async (t) => {
  const upstream = { responseTimeout: '300ms' }
  const it = await stage(t, { upstream, routes: undefined }, OBSERVE)
  assert.equal((await it.send('PUT /jobs/17/hang', 1)).status, 504)
  await it.expect(
    'action response_timeout',
    'warning writes_failing',
    'warning not_enforcing',
    'action no_route',
  )
  // The next write waits for the new route, and by default only for about responseTimeout.
  await it.reload({ upstream, fence: { takeoverTimeout: '1m' } })
  await it.expect(
    'action response_timeout',
    'warning writes_failing',
    'warning not_enforcing',
    'warning no_route',
  )

  await it.send('PUT /jobs/17/hang', 1)
  await it.run('status')
  await it.run('show /jobs/17')
  it.assertOutput('observed-timeout')
})

test('a forwarded write with a token that was not issued would be refused', async (t) => {
  const it = await stage(t, { ...OBSERVED, leases: true })
  const { token } = await leased(it.port, { scope: '/jobs/18', ttl: '1h' })
  assert.equal((await it.send('PUT /jobs/17/state', token, '10.0.0.7')).status, 200)
  await it.expect('warning not_enforcing', 'action refusals')
  await it.run('status')
  await it.run('show /jobs/17')
  it.assertOutput('unissued')
})

test('a subscription that enforcing would refuse is listed while it is open, and once', async (t) => {
  const it = await stage(t, OBSERVED)
  const client = await connect(t, it.port)
  client.send('POST /jobs/17/hang HTTP/1.1\r\nHost: api\r\nAccept: text/event-stream\r\n\r\n')
  await until(() => it.api.seen.length === 1)
  await it.expect('warning not_enforcing', 'action refusals')
  it.api.seen[0]?.res.end()
  await until(() => client.received !== '')
  assert.equal((await it.overview()).routes[0]?.writes, 1)
})

test('a proxy with enforced and observed routes is not called healthy', async (t) => {
  const it = await stage(t, { routes: [{ path: JOBS }, { path: '/files/{f}', mode: 'observe' }] })
  await it.send('PUT /jobs/17', 1)
  await it.send('PUT /files/a', 1)
  await it.expect('warning not_enforcing')
  assert.equal((await it.run('status')).code, 0)
  it.assertOutput('partly-observed')
})

test('routes with one path are listed in the order of the settings', async (t) => {
  const routes = [{ path: JOBS, methods: ['POST'], mode: 'pass' }, { path: JOBS }]
  const it = await stage(t, { routes }, OBSERVE)
  await it.send('PUT /jobs/17/state', 5)
  const overview = await it.overview()
  assert.deepEqual(
    overview.routes.map(({ mode }) => mode),
    ['pass', 'observe'],
  )
})
