/** What `status` and `show` say while the proxy enforces. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { Barrier } from '../../../src/core/fence/barrier.ts'
import type { Builders } from '../../../src/server/builders.ts'
import { acquire, leased } from '../../support/lease/asks.ts'
import { until } from '../../support/poll.ts'
import { problem, readMetric } from '../../support/request.ts'
import { expectConditions } from '../../support/explain/conditions.ts'
import { HOUR, JOBS, MINUTE, stage, type Stage } from '../../support/explain/stage.ts'

const metric = (it: Stage, kind: string) => readMetric(it.adminPort, 'fencing_findings', { kind })

test('all is well only after a write has passed the fence and succeeded', async (t) => {
  const it = await stage(t)
  await expectConditions(it)
  await it.expect('warning nothing_fenced_yet')
  assert.equal((await it.run('status')).code, 0)
  await it.send('PUT /jobs/17/state')
  await it.send('PUT /jobs/18/status500', 2)
  await it.expect('warning writes_refused', 'warning nothing_fenced_yet', 'note refusals')
  await it.run('status')

  await it.send('PUT /jobs/17/state', 2)
  // Neither a stale worker nor a scanner is an alarm.
  await it.repeat(12, 'PUT /jobs/17/state', 1, '10.0.0.2')
  await it.repeat(12, 'POST /wp-login.php', undefined, '192.0.2.1')
  await it.expect('note no_route', 'note refusals')
  assert.equal((await it.run('status')).code, 0)
  await it.run('show /jobs/17')
  it.assertOutput('healthy')
})

test('routes that all pass fence nothing', async (t) => {
  const it = await stage(t, { routes: [{ path: JOBS, mode: 'pass' }] })
  await it.send('PUT /jobs/17/state', 2)
  await it.expect('warning not_enforcing')
  assert.equal((await it.run('status')).code, 0)
  await it.run('scopes')
  it.assertOutput('all-pass')
})

test('a write that outlasts responseTimeout is a finding until the limit is raised', async (t) => {
  const upstream = { responseTimeout: '300ms' }
  const it = await stage(t, { upstream })
  const response = await it.send('PUT /jobs/17/hang', 1)
  assert.equal(response.status, 504)
  const logged = it.log.find(({ event }) => event === 'outcome_unknown')
  for (const text of [problem(response)['detail'], logged?.['msg']])
    assert.match(String(text), /responseTimeout.*may still land.*raise upstream\.responseTimeout/)
  await it.reload({ upstream: { responseTimeout: '200ms' } })
  await it.expect('action response_timeout', 'warning writes_failing', 'warning nothing_fenced_yet')

  await it.reload({ upstream })
  await it.restart()
  await until(async () => (await metric(it, 'response_timeout')) === 1)
  const { findings } = await it.overview()
  assert.equal(findings[0]?.kind, 'response_timeout')

  await it.reload({ upstream, fence: { settle: '1m' } })
  assert.equal((await it.overview()).findings[0]?.kind, 'response_timeout')
  await it.reload({})
  assert.ok((await it.overview()).findings.every(({ severity }) => severity !== 'action'))
  assert.equal(await metric(it, 'response_timeout'), 0)
})

test('evidence against a time limit ends after 26 hours', async (t) => {
  const it = await stage(t, { upstream: { responseTimeout: '300ms' } })
  await it.send('PUT /jobs/17/hang', 1)
  it.api.seen[0]?.res.end()
  await until(() => it.log.some(({ event }) => event === 'overdue_write_ended'))
  await it.send('PUT /jobs/17/state', 1)
  it.pass(25 * HOUR)
  await it.expect('action response_timeout')
  assert.equal((await it.run('status')).code, 1)
  assert.match((await it.run('show /jobs/17')).text, /raise upstream\.responseTimeout/)
  it.pass(HOUR)
  await it.expect()
  it.assertOutput('timeout')
})

test('a 202 on a route without settle is a note, which names the setting that ends the wait', async (t) => {
  const it = await stage(t)
  await it.send('PUT /jobs/17/status504', 1)
  await it.send('PUT /jobs/17/status202', 1)
  await it.expect('note settle_not_configured')
  const { code, text } = await it.run('status')
  assert.equal(code, 0)
  assert.match(text, /settle of .* noSettleAfter of that route if every 202 is final/)
  await it.reload({ routes: [{ path: JOBS, settle: '0s' }] })
  await it.expect()
  it.assertOutput('unfinished')
})

const REFUSED = {
  428: ['PUT /jobs/17/state', undefined],
  400: ['PUT /jobs/17/state', 'abc'],
  403: ['PUT /jobs/17/state', 7],
} as const
for (const [status, [line, token]] of Object.entries(REFUSED)) {
  test(`ten writes in a row that get ${status} need action, until one passes`, async (t) => {
    const it = await stage(t, { leases: true })
    await it.repeat(9, line, token, '10.0.0.7')
    await it.expect('warning writes_refused', 'warning nothing_fenced_yet', 'note refusals')
    assert.equal(await metric(it, 'writes_refused'), 0)
    const response = await it.send(line, token, '10.0.0.7')
    assert.equal(response.status, Number(status))
    if (status === '428') assert.match(response.body, /fencing-proxy run/)
    await it.expect('action writes_refused', 'warning nothing_fenced_yet', 'note refusals')
    assert.equal(await metric(it, 'writes_refused'), 1)
    assert.equal((await it.run('status')).code, 1)
    assert.match((await it.run('show /jobs/17')).text, /10\.0\.0\.7/)

    const lease = await leased(it.port, { scope: '/jobs/17' })
    await it.send(line, lease.token)
    await it.expect('warning writes_refused', 'note refusals')
    await it.repeat(4, line, lease.token)
    await it.expect('note refusals')
    it.assertOutput(`refused-${status}`)
  })
}

test('a write that fails the last check is reported as a bug in the proxy', async (t) => {
  /** Shows the last check no data for one scope. */
  class Faulty extends Barrier {
    override peek(scope: string) {
      return scope === '/jobs/17' ? undefined : super.peek(scope)
    }
  }
  const barrier: Builders['barrier'] = (settings, clock) => new Faulty(settings, clock)
  const it = await stage(t, {}, {}, { barrier })
  await it.send('PUT /jobs/1/state', 1)
  assert.equal((await it.send('PUT /jobs/17/state', 1)).status, 503)
  await it.run('status')
  await it.repeat(9, 'PUT /jobs/17/state', 1)
  await it.restart()
  await until(async () => (await metric(it, 'writes_refused')) === 1)
  const { text } = await it.run('status')
  assert.match(text, /guarantee_check_failed/)
  assert.doesNotMatch(text, /store|recorded/)
  it.assertOutput('last-check')
})

test('refusals in a row need no action after their route has changed, and end when a write works', async (t) => {
  const it = await stage(t)
  await it.repeat(10, 'POST /jobs/search', 1)
  await it.expect('action writes_refused', 'warning nothing_fenced_yet', 'note refusals')
  await it.reload({ routes: [{ path: '/jobs/search', mode: 'pass' }, { path: JOBS }] })
  await it.expect('warning writes_refused', 'warning nothing_fenced_yet', 'note refusals')
  assert.match((await it.run('status')).text, /The settings have changed since\./)
  await it.send('PUT /jobs/17/state', 1)
  await it.expect('note refusals')
})

test('the misfits of two routes are counted apart', async (t) => {
  const it = await stage(t, { routes: [{ path: JOBS }, { path: '/users/{id:int}' }] })
  await it.repeat(2, 'PUT /jobs/alpha', 1)
  await it.repeat(3, 'PUT /users/beta', 1)
  const { routes, recent } = await it.overview()
  assert.deepEqual(
    routes.map(({ refusals }) => refusals.map(({ count }) => count)),
    [[2], [3]],
  )
  assert.deepEqual(
    recent.map(({ count }) => count),
    [3, 2],
  )
})

test('ten forbidden requests for a lease need action', async (t) => {
  const it = await stage(t, { leases: true, clients: [] })
  for (let i = 0; i < 10; i++)
    assert.equal((await acquire(it.port, { scope: '/jobs/17' })).status, 403)
  await it.expect(
    'action leases_refused',
    'warning nothing_fenced_yet',
    'note condition',
    'note invalid_requests',
  )
  assert.equal(await metric(it, 'leases_refused'), 1)
  await it.run('status')
  await it.run('show /jobs/17')

  await it.reload({ leases: true })
  await leased(it.port, { scope: '/jobs/17' })
  // Contention is no alarm.
  for (let i = 0; i < 10; i++)
    assert.equal((await acquire(it.port, { scope: '/jobs/17' })).status, 409)
  await it.expect('warning nothing_fenced_yet', 'note invalid_requests')
  it.assertOutput('leases-refused')
})

test('requests for leases need action while the lease service is off', async (t) => {
  const it = await stage(t)
  for (let i = 0; i < 10; i++) await acquire(it.port, { scope: '/jobs/17' })
  assert.match((await it.run('status')).text, /Restart the proxy with --leases/)
  await it.restart({ leases: true })
  await it.expect('warning leases_refused', 'warning nothing_fenced_yet', 'note invalid_requests')
  await acquire(it.port, { scope: '/jobs/17' })
  await it.expect('warning nothing_fenced_yet', 'note invalid_requests')
})

test('an unreachable API is a finding until any response comes, even if only a read has met it', async (t) => {
  const it = await stage(t, { upstream: { keepAlive: '0s' } })
  await it.send('PUT /jobs/17/state', 1)
  it.api.server.close()
  assert.equal((await it.send('GET /jobs/17/state')).status, 502)
  await it.expect('warning api_unreachable')
  it.pass(MINUTE)
  await it.repeat(2, 'PUT /jobs/17/state', 1)
  await it.expect('action api_unreachable')
  it.pass(5 * MINUTE)
  await it.run('status')
  await it.run('show /jobs/17')

  await new Promise<void>((resolve) => it.api.server.listen(it.api.port, '127.0.0.1', resolve))
  await it.send('GET /status404')
  await it.expect()
  assert.doesNotMatch((await it.run('show /jobs/17')).text, /start/i)
  it.assertOutput('unreachable')
})

for (const failure of ['reset', 'status503']) {
  test(`writes that keep ending with a ${failure} need action until one succeeds`, async (t) => {
    const it = await stage(t)
    await it.send('PUT /jobs/17/state', 1)
    await it.repeat(5, `PUT /jobs/17/${failure}`, 1)
    await it.expect()
    it.pass(MINUTE)
    await it.send(`PUT /jobs/17/${failure}`, 1)
    await it.send('GET /jobs/17/state')
    it.pass(5 * MINUTE)
    await it.expect('action writes_failing')
    assert.equal(await metric(it, 'writes_failing'), 1)
    await it.run('status')
    await it.send('PUT /jobs/17/state', 1)
    await it.expect('warning writes_failing')
    await it.repeat(4, 'PUT /jobs/17/state', 1)
    await it.expect()
    it.assertOutput(`failing-${failure}`)
  })
}

test('refusals in many scopes hide no other finding', async (t) => {
  const it = await stage(t, { routes: [{ path: JOBS }, { path: '/files/{f}', mode: 'observe' }] })
  await it.send('PUT /files/a', 2)
  await it.send('PUT /files/a', 1)
  for (let job = 1; job <= 150; job++) await it.send(`PUT /jobs/${job}`)
  await it.expect(
    'action writes_refused',
    'action stale_forwarded',
    'warning not_enforcing',
    'warning nothing_fenced_yet',
    'note refusals',
  )
  assert.ok((await it.overview()).recent.some(({ event }) => event === 'stale_write'))
})

test('paths and senders stay text', async (t) => {
  const it = await stage(t)
  await it.send('PUT /%1b[2J/<b>$(reboot)`id`', 1)
  const { text } = await it.run('status')
  assert.match(text, /<b>\$\(reboot\)/)
  assert.doesNotMatch(text, /[^\P{C}\n]/u)
})
