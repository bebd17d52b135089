import assert from 'node:assert/strict'
import { describe, test, type TestContext } from 'node:test'
import { own } from '../../../src/tools/run/ownership.ts'
import { readSettings, type RunFlags } from '../../../src/tools/run/settings.ts'
import { startRelay } from '../../client/relay.ts'
import { leased, release } from '../../support/lease/asks.ts'
import { until } from '../../support/poll.ts'
import { startProxy } from '../../support/proxy.ts'
import { write } from '../../support/request.ts'
import { startUpstream } from '../../support/upstream.ts'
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

/** A proxy at which the next lease has to wait three minutes for a write to settle. */
async function startSettling(t: TestContext) {
  const upstream = await startUpstream(t, ({ res }) => void res.writeHead(202).end())
  const fence = { settleMs: 180_000, takeoverTimeoutMs: 245_000 }
  const { port } = await startProxy(t, upstream.url, { leases: {}, fence })
  const { lease, token } = await leased(port, { scope: SCOPE, ttl: '1h' })
  await write(port, token, { path: SCOPE })
  await release(port, lease)
  return startRelay(t, port)
}

/** Resolves like `work`. Once `isDue` holds, the timeout of an acquire fires without its three seconds. */
async function timingOut<T>(
  t: TestContext,
  work: () => Promise<T>,
  isDue: () => boolean,
): Promise<T> {
  const { mock } = t.mock.method(globalThis, 'setTimeout')
  const poll = setInterval(() => {
    if (!isDue()) return
    const timeouts = mock.calls.filter(({ arguments: [, ms] }) => ms === 3_000)
    mock.resetCalls()
    for (const {
      arguments: [fire],
    } of timeouts)
      fire()
  }, 20)
  return work().finally(() => clearInterval(poll))
}

describe('the ownership of a run', () => {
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

  test('is refused with a hint at --url, if that has no lease service', async (t) => {
    const { ownWith } = await start(t)
    const hint = "Check that --url is the proxy's data port, and not the API."
    for (const [status, body, message] of [
      [404, '', `Refused with 404. ${hint}`],
      [404, '{"detail":"Not Found"}', `Refused with 404. Not Found. ${hint}`],
      [404, '{"type":"about:blank","detail":"None."}', `Refused with 404. None. ${hint}`],
      [405, '', `Refused with 405. ${hint}`],
      [401, '', 'Refused with 401.'],
    ] as const) {
      const { url } = await startUpstream(t, ({ res }) => void res.writeHead(status).end(body))
      await assert.rejects(ownWith({ url }), { exitCode: 2, message })
    }
    const { url } = await startFence(t, {})
    for (const flags of [{ url }, { prefix: '/_fencing/leases/a' }]) {
      await assert.rejects(ownWith(flags), { message: /^Refused with 404\. (?!.*--url)/ })
    }
  })

  test('is refused with a hint at the data port, if --url is the admin port', async (t) => {
    const { proxy, ownWith } = await start(t)
    await assert.rejects(ownWith({ url: `http://127.0.0.1:${proxy.adminPort}` }), {
      exitCode: 2,
      message: /Check that --url is the proxy's data port/,
    })
  })

  test('says once that a request has got no response, and after what time', async (t) => {
    const { ownWith } = await start(t)
    const { url, seen } = await startUpstream(t, () => undefined)
    const owning = () => ownWith({ url, takeoverTimeout: '1ms' })
    await assert.rejects(
      timingOut(t, owning, () => seen.length > 0),
      {
        exitCode: 69,
        message: `No response from the lease service at ${url}/_fencing/leases. The request timed out after 3000 ms.`,
      },
    )
  })

  test('names --takeover-timeout if it gives up during a wait for earlier writes', async (t) => {
    const { said, ownWith } = await start(t)
    const relay = await startSettling(t)
    const { url } = relay
    relay.loses = (line) => line.startsWith('POST')
    const owning = () => ownWith({ url, takeoverTimeout: '1ms' })
    await assert.rejects(
      timingOut(t, owning, () => said.length > 0),
      {
        exitCode: 69,
        message: /^No response .* timed out after 3000 ms\. .*--takeover-timeout/,
      },
    )
  })

  test('says which setting ends the wait after a 202, while it waits and when it is refused', async (t) => {
    const { said, ownWith } = await start(t)
    const upstream = await startUpstream(t, ({ res }) => void res.writeHead(202).end())
    const { port } = await startProxy(t, upstream.url, {
      leases: {},
      fence: { isSettleConfigured: false, takeoverTimeoutMs: 5_000 },
    })
    const { lease, token } = await leased(port, { scope: SCOPE, ttl: '1h' })
    await write(port, token, { path: SCOPE })
    await release(port, lease)
    await assert.rejects(ownWith({ url: `http://127.0.0.1:${port}` }), {
      exitCode: 69,
      message:
        /responded 202\. .* noSettleAfter if every 202 is final\. .* With run, use --wait\.$/,
    })
    assert.match(
      said.join('\n'),
      /^waiting for .* responded 202\. .* noSettleAfter .* can send it\.$/,
    )
  })

  test('does not name --takeover-timeout if the proxy goes away during that wait', async (t) => {
    const { said, ownWith } = await start(t)
    const relay = await startSettling(t)
    const owning = ownWith({ url: relay.url, takeoverTimeout: '1h' })
    await until(() => said.length > 0)
    relay.close()
    await assert.rejects(owning, { exitCode: 69, message: /^No response (?!.*--takeover-timeout)/ })
  })

  test('is refused with 69 at --takeover-timeout, also with --conflict-exit-code 0', async (t) => {
    const { ownWith } = await start(t)
    const { url } = await startSettling(t)
    await assert.rejects(ownWith({ url, takeoverTimeout: '0s', conflictExitCode: '0' }), {
      exitCode: 69,
      message:
        /^\/jobs\/17 is blocked\. An older .* responded 202\. .* To wait longer, raise --takeover-timeout\.$/,
    })
  })

  test('is refused with --conflict-exit-code', async (t) => {
    const { proxy, ownWith } = await start(t)
    await leased(proxy.port, { scope: SCOPE, ttl: '1h' })
    await assert.rejects(ownWith({ conflictExitCode: '9' }), { exitCode: 9 })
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
