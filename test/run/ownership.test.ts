import assert from 'node:assert/strict'
import { describe, test, type TestContext } from 'node:test'
import { own } from '../../src/run/ownership.ts'
import { readSettings, type RunFlags } from '../../src/run/settings.ts'
import { startRelay } from '../client/relay.ts'
import { leased, release } from '../core/lease/asks.ts'
import { until, write } from '../support/harness.ts'
import { SCOPE, startFence } from './wrapper.ts'

async function start(t: TestContext) {
  const { proxy, isHeld } = await startFence(t)
  const relay = await startRelay(t, proxy.port)
  const interrupted = new AbortController()
  const said: string[] = []
  async function ownWith(flags: Partial<RunFlags>) {
    const usual = { url: relay.url, scope: [SCOPE], grace: '5s', tokenHeader: 'Fencing-Token' }
    const settings = await readSettings({ ...usual, ...flags }, {})
    return own(settings, interrupted.signal, (message) => void said.push(message))
  }
  return { proxy, isHeld, relay, interrupted, said, ownWith }
}

describe('the ownership of a run', { concurrency: true }, () => {
  test('has every scope until it is released, whatever signal comes meanwhile', async (t) => {
    const { proxy, isHeld, interrupted, ownWith } = await start(t)
    const ownership = await ownWith({ scope: [SCOPE, '/jobs/18'], ttl: '1h' })
    interrupted.abort()
    for (const { scope, token } of ownership.leases)
      assert.equal((await write(proxy.port, token, { path: scope })).status, 200)
    assert.deepEqual([ownership.signal.aborted, await isHeld()], [false, true])
    await ownership.release()
    assert.equal(await proxy.metric('fencing_leases_active'), 0)
  })

  test('is refused with 75 if one scope is held, and keeps none of the others', async (t) => {
    const { proxy, isHeld, ownWith } = await start(t)
    await leased(proxy.port, { scope: '/jobs/18', ttl: '1h' })
    await assert.rejects(ownWith({ scope: [SCOPE, '/jobs/18'], ttl: '1h' }), { exitCode: 75 })
    assert.equal(await isHeld(), false)
  })

  test('is refused with 69 if the proxy is away, and with 2 if it refuses the request', async (t) => {
    const { relay, ownWith } = await start(t)
    await assert.rejects(ownWith({ scope: ['/tasks/1'] }), { exitCode: 2 })
    const { url } = await startFence(t, {})
    await assert.rejects(ownWith({ url }), {
      exitCode: 2,
      message: /--token.*--declare \/jobs\/17/,
    })
    relay.drops = () => true
    await assert.rejects(ownWith({}), { exitCode: 69 })
  })

  test('is refused with --conflict-exit-code', async (t) => {
    const { proxy, ownWith } = await start(t)
    await leased(proxy.port, { scope: SCOPE, ttl: '1h' })
    await assert.rejects(ownWith({ conflictExitCode: '9' }), { exitCode: 9 })
  })

  test('takes no lease with --token, and names the scope of that token', async (t) => {
    const { relay, ownWith } = await start(t)
    const ownership = await ownWith({ token: ['41'] })
    await ownership.release()
    assert.deepEqual(ownership.headers, { 'Fencing-Token': '41', 'Fencing-Token-Scope': SCOPE })
    assert.deepEqual([ownership.signal.aborted, relay.requests], [false, []])
  })

  test('leaves the queue at a signal', async (t) => {
    const { proxy, isHeld, interrupted, said, ownWith } = await start(t)
    const { lease } = await leased(proxy.port, { scope: SCOPE, ttl: '1h' })
    const waiting = ownWith({ wait: '10s', ttl: '1h' })
    await until(() => said.length > 0)
    assert.match(said.join(), /Held by/)
    interrupted.abort(new Error('interrupted'))
    await assert.rejects(waiting, /interrupted/)
    await release(proxy.port, lease)
    await until(async () => !(await isHeld()))
  })
})

test('the ownership of a run is lost when --ttl has passed, and sends no release by itself', async (t) => {
  const { relay, ownWith } = await start(t)
  const ownership = await ownWith({ ttl: '10m' })
  const now = performance.now.bind(performance)
  let minutes = 1
  const later = t.mock.method(performance, 'now', () => now() + minutes * 60_000)
  assert.equal(ownership.signal.aborted, false)
  minutes = 10
  assert.equal(ownership.signal.aborted, true)
  later.mock.restore()
  // This request arrives after any release.
  await ownWith({ scope: ['/jobs/18'] })
  assert.deepEqual(relay.requests, ['POST /_fencing/leases', 'POST /_fencing/leases'])
})
