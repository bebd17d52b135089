import assert from 'node:assert/strict'
import { test } from 'node:test'
import { ROUTE, startUpstream, startProxy, until, write } from '../../support/harness.ts'

test('an earlier reload’s timer leaves alone the writes that only a later reload fences', async (t) => {
  const upstream = await startUpstream(t, () => undefined)
  const routesOf = (jobs: 'observe' | 'enforce', tasks: 'observe' | 'enforce') => [
    { ...ROUTE, mode: jobs },
    { ...ROUTE, path: '/tasks/{job}', mode: tasks },
  ]
  const { port, running, config } = await startProxy(t, upstream.url, {
    routes: routesOf('observe', 'observe'),
  })
  const reload = (routes: typeof config.routes, takeoverTimeoutMs: number) =>
    running.reload({ ...config, routes, fence: { ...config.fence, takeoverTimeoutMs } })
  const job = write(port, 1)
  const task = write(port, 1, { path: '/tasks/1' })
  await until(() => upstream.seen.length === 2)

  await reload(routesOf('enforce', 'observe'), 100)
  await reload(routesOf('enforce', 'enforce'), 3_600_000)
  assert.equal((await job).headers['fencing-result'], 'unknown')
  for (const { res } of upstream.seen) res.end()
  assert.equal((await task).status, 200)
})
