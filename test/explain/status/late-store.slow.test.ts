/** What `status` says when `store init` has created the store beside a waiting proxy. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { initializeFile } from '../../../src/stores/sqlite/initialize.ts'
import { runCommand } from '../../support/cli/console.ts'
import { acquire } from '../../support/lease/asks.ts'
import { until } from '../../support/poll.ts'
import { startUnsettledProxy } from '../../support/proxy.ts'
import { problem, write } from '../../support/request.ts'
import { startUpstream } from '../../support/upstream.ts'

const tokenOf = (body: string) => (JSON.parse(body) as { token: string }).token

for (const hasLeases of [false, true]) {
  test(`the wait counts down, and the advice ends when writes pass, ${hasLeases ? 'with' : 'without'} leases`, async (t) => {
    const proxy = await startUnsettledProxy(t, (await startUpstream(t)).url, {
      store: { create: false },
      fence: { takeoverTimeoutMs: 50 },
      upstream: { responseTimeoutMs: 5 * 60_000 },
      ...(hasLeases && { leases: {} }),
    })
    const say = async (line: string) => (await runCommand(proxy, line)).output
    const work = async () => {
      if (!hasLeases) return write(proxy.port, 1)
      const response = await acquire(proxy.port, { scope: '/jobs/17' })
      return response.status < 300 ? write(proxy.port, tokenOf(response.body)) : response
    }
    assert.equal((await work()).status, 503)
    assert.ok(proxy.config.store.type === 'sqlite')
    initializeFile(proxy.config.store.path)
    await until(async () => /The wait lasts another [45] min/.test(await say('status')))
    proxy.clock.skip(2 * 60_000)
    assert.match(await say('status'), /started without its store.* The wait lasts another [23] min/)
    assert.match((await runCommand(proxy, 'scopes --waiting')).notes, /^These routes wait/)
    if (!hasLeases) assert.match(String(problem(await work())['detail']), /Try again in 1\d\d s\./)

    proxy.clock.skip(5 * 60_000)
    await until(async () => (await work()).status === 200)
    assert.match(await say('status'), /^Writes pass, but .* refused/)
    assert.doesNotMatch(await say('status --verbose'), /What to do|Wait until|The log has their/)
  })
}
