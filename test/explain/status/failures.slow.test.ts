/** What `status` and `show` say about failed writes, the waits that they cause, and past events. */
import assert from 'node:assert/strict'
import { test, type TestContext } from 'node:test'
import { runCommand } from '../../support/cli/console.ts'
import { SHORT_TIMEOUT } from '../../support/config.ts'
import { MINUTE, stage } from '../../support/explain/stage.ts'
import { startHoldingUpstream } from '../../support/holding.ts'
import { until } from '../../support/poll.ts'
import { startProxy } from '../../support/proxy.ts'
import { replicasOf } from '../../support/replicas.ts'
import { write } from '../../support/request.ts'
import { startUpstream } from '../../support/upstream.ts'

/** Two scopes whose writes work. */
async function working(t: TestContext, settings = {}, flags = {}) {
  const it = await stage(t, settings, flags)
  for (const job of [17, 18]) await it.repeat(3, `PUT /jobs/${job}/state`, 1)
  return { it, say: async (line: string) => (await it.run(line)).text }
}

test('show names the status of a failed write, and the wait that it causes', async (t) => {
  const { it, say } = await working(t, { fence: { takeoverTimeout: '50ms' } })
  await it.send('PUT /jobs/17/status503', 1)
  let shown = await say('show /jobs/17')
  assert.match(shown, /working on a write after its 503, so a new owner would wait \d/)
  assert.match(shown, /status503: 503 from the API, blocks new owners for (\d+ s|1 min)\n/)
  assert.match(shown, /What to do\n {2}- Check the log of the API\.\n$/)
  assert.match(await say('show /jobs/18'), /- Nothing\./)

  await it.send('PUT /jobs/17/state', 2, '10.0.0.2')
  assert.match(await say('show /jobs/17'), /has to wait .* may still take effect after its 503\./)
  assert.match(await say('show /jobs/17'), /What to do\n {2}- Wait .* After a 503/)
  assert.match(await say('scopes --waiting'), /after its 503/)

  await it.send('PUT /jobs/18/status404', 1)
  await it.send('PUT /jobs/18/status202', 1)
  shown = await say('show /jobs/18')
  assert.match(shown, /status404: 404 from the API\n/)
  assert.match(shown, /status202: 202 from the API, blocks new owners/)
})

test('show names a gRPC status, and keeps a failure when its wait is over', async (t) => {
  const api = await startUpstream(t, ({ url, res }) => {
    res.writeHead(200, url.endsWith('/fail') ? { 'grpc-status': '13' } : {}).end()
  })
  const proxy = await startProxy(t, api.url)
  const show = async () => (await runCommand(proxy, 'show /jobs/17')).output
  await write(proxy.port, 1, { path: '/jobs/17/fail' })
  assert.match(await show(), /working on a write after its gRPC status 13/)
  proxy.clock.skip(MINUTE)
  assert.match(await show(), /The last write got gRPC status 13 from the API.*Check the log/s)
  await write(proxy.port, 1)
  assert.doesNotMatch(await show(), /The last write|Check the log/)
  assert.match(await show(), /fail: gRPC status 13 from the API, blocks new owners for/)
})

test('a failure at the API leads to its scope, also after a restart', async (t) => {
  const { it, say } = await working(t, { upstream: { responseTimeout: '1s' } })
  await it.send('PUT /jobs/17/status500', 1)
  const leads = /got 500 from the API.* That was in "\/jobs\/17"\..*proxy show .*\/jobs\/17/s
  assert.match(await say('status'), leads)
  await it.repeat(6, 'PUT /jobs/18/status500', 1)
  await it.restart()
  assert.match(await say('status'), /^Writes fail .* was in "\/jobs\/18" and "\/jobs\/17"\./m)
  assert.match(await say('status'), /proxy show .*\/jobs\/18/)
  assert.doesNotMatch(await say('show /jobs/18'), /Look at/)
})

test('writes that observing has let through are reported with their scopes', async (t) => {
  const { it, say } = await working(t, {}, { observe: true })
  void it.send('PUT /jobs/17/hang', 1).catch(() => undefined)
  await until(() => it.api.seen.length === 7)
  await it.send('PUT /jobs/17/state', 2)
  await it.send('PUT /jobs/18/state', 0)
  const status = await say('status')
  assert.match(status, /^Writes of two owners overlapped\. .* That was in "\/jobs\/17"\.$/m)
  assert.match(status, /^Stale writes were let through\. .* That was in "\/jobs\/18"\.$/m)
  it.api.server.closeAllConnections()
})

test('after a crash, the headline says that writes pass, and then that one has failed', async (t) => {
  const api = await startUpstream(t, ({ url, res }) => {
    res.writeHead(url.endsWith('/fail') ? 500 : 200).end()
  })
  t.mock.timers.enable({ apis: ['Date'], now: Date.now() })
  const store = { type: 'postgres', schema: 'fencing', sessionTtlMs: 5_000 } as const
  const { join } = replicasOf(t, api.url, { store, ...SHORT_TIMEOUT, shutdownTimeoutMs: 50 })
  const [crashed, proxy] = [await join(), await join()]
  await write(crashed.port, 1)
  // A halt leaves the session in the store, as a crash does.
  crashed.running.halt()
  await crashed.close()
  await until(() => proxy.events('replica_buried').length > 0)
  const status = async () => (await runCommand(proxy, 'status')).output
  assert.match(await status(), /^Writes may have been cut off\./)
  t.mock.timers.tick(30 * MINUTE)
  await write(proxy.port, 1)
  assert.match(await status(), /^Writes pass now\..*\nWrites may have been cut off\./)
  t.mock.timers.tick(1_000)
  await write(proxy.port, 1, { path: '/jobs/17/fail' })
  assert.match(await status(), /^At least one write has failed .* 500 .*\nWrites may have been cut/)
})

test('scopes that are blocked now come before a write that was slow earlier', async (t) => {
  const times = { settle: '10m', takeoverTimeout: '50ms' }
  const it = await stage(t, { upstream: { responseTimeout: '300ms' }, fence: times })
  await it.send('PUT /jobs/17/hang', 1)
  it.api.server.closeAllConnections()
  it.pass(12 * MINUTE)
  await it.send('PUT /jobs/18/status202', 1)
  assert.match((await it.run('status')).text, /^A write has outlasted responseTimeout\./)
  await it.send('PUT /jobs/18/state', 2)
  const { code, text } = await it.run('status')
  assert.match(text, /^New owners are blocked in .*\nA write has outlasted responseTimeout\./)
  assert.equal(code, 1)
})

test('the history has the real end of a write that has outlasted responseTimeout', async (t) => {
  const api = await startHoldingUpstream(t)
  const proxy = await startProxy(t, api.url, { upstream: { responseTimeoutMs: 1_100 } })
  const paths = ['/jobs/17/held', '/jobs/18/held']
  await Promise.all(paths.map((path) => write(proxy.port, 1, { path })))
  api.held.find(({ req }) => req.url === paths[1])?.destroy()
  api.release()
  const has = async (line: RegExp) => line.test((await runCommand(proxy, 'history')).output)
  await until(() => has(/17\/held: 200 from the API, in flight for/))
  await until(() => has(/18\/held: no response came after the timeout, in flight for/))
})
