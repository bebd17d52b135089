import assert from 'node:assert/strict'
import path from 'node:path'
import { describe, test, type TestContext } from 'node:test'
import { setTimeout as delay } from 'node:timers/promises'
import { LEAST_COMMIT_MS } from '../../../src/server/settings.ts'
import { openStore } from '../../../src/stores/open.ts'
import type { LeaseRow } from '../../../src/core/store/store.ts'
import { beforeCommits, isGrant } from '../../support/store.ts'
import { STREAMING, ROUTE, SHORT_TIMEOUT, type Overrides } from '../../support/config.ts'
import { temporaryFolder } from '../../support/folder.ts'
import { gate } from '../../support/gate.ts'
import { until } from '../../support/poll.ts'
import { startProxy } from '../../support/proxy.ts'
import { connect, head } from '../../support/raw-client.ts'
import { readMetric, request, write } from '../../support/request.ts'
import { startUpstream, type Seen } from '../../support/upstream.ts'
import { startHoldingUpstream } from '../../support/holding.ts'
import { SHORT_WAIT_MS, SHORT_WAITS, startProgram, type Started } from '../../support/program.ts'
import { QUIET } from '../../support/stores/session.ts'
import {
  acquire,
  acquireBytes,
  isProblem,
  leased,
  lookUp,
  release,
  renew,
  type Leased,
} from '../../support/lease/asks.ts'

/**
 * What leases change in the fence: only a grant raises the mark. The new owner's first write does not.
 */

const SCOPE = '/jobs/17'

async function scopesOn(adminPort: number): Promise<{ scope: string; mark: string }[]> {
  const { body } = await request(adminPort, { path: '/scopes' })
  return (JSON.parse(body) as { scopes: { scope: string; mark: string }[] }).scopes
}

/** What the admin port says of the scope. */
async function stateOf(adminPort: number): Promise<Record<string, unknown>> {
  const { body } = await request(adminPort, { path: `/scopes${SCOPE}` })
  return JSON.parse(body) as Record<string, unknown>
}

/** An upstream that responds to a write when the test says so, and records the tokens that began to arrive. */
async function heldUpstream(t: TestContext) {
  const begun: string[] = []
  const onHead = ({ headers }: Seen) => begun.push(String(headers['fencing-token']))
  const { url, held } = await startHoldingUpstream(t, { holds: () => true, onHead })
  return { url, held, begun }
}

describe('sharper than a mark that rises with writes', () => {
  test('the old holder is refused from the moment of the grant, before the new one has written', async (t) => {
    const upstream = await startUpstream(t)
    const { port } = await startProxy(t, upstream.url, { leases: {} })
    const first = await leased(port, { scope: SCOPE })
    assert.equal((await write(port, first.token)).status, 200)
    await release(port, first.lease)
    assert.equal((await write(port, first.token)).status, 200, 'nobody has taken over yet')
    await leased(port, { scope: SCOPE })
    const response = await write(port, first.token)
    assert.equal(response.headers['fencing-result'], 'stale')
    assert.equal(upstream.seen.length, 2)
  })

  test('an expired lease whose scope nobody took does not stop its writes: the mark decides, not time', async (t) => {
    const upstream = await startUpstream(t)
    const { port } = await startProxy(t, upstream.url, { leases: {} })
    const { token } = await leased(port, { scope: SCOPE, ttl: '100ms' })
    await until(async () => (await lookUp(port, SCOPE)).status === 404)
    assert.equal((await write(port, token)).status, 200)
  })

  test('an invented token is refused, locks nothing and leaves no trace on disk', async (t) => {
    const upstream = await startUpstream(t)
    const folder = await temporaryFolder(t)
    const proxy = await startProxy(t, upstream.url, { leases: {} }, {}, folder)
    const { port, adminPort } = proxy
    const { token } = await leased(port, { scope: SCOPE })
    const seal = token.replace(/^1/, '')
    const numbers = ['2', '9223372036854775807', '1.0', '9223372036854775807.0']
    for (const invented of numbers.flatMap((number) => [number, number + seal])) {
      const held = await write(port, invented)
      assert.deepEqual([held.status, held.headers['fencing-result']], [403, 'unissued'])
      // This holds for a scope that never had a lease, and for token 0.
      for (const fresh of [invented, '0', token]) {
        const never = await write(port, fresh, { path: '/jobs/18/state' })
        assert.deepEqual([never.status, never.headers['fencing-result']], [403, 'unissued'])
      }
    }
    assert.deepEqual(
      (await scopesOn(adminPort)).map(({ scope }) => scope),
      [SCOPE],
    )
    await until(async () => (await proxy.metric('fencing_scopes')) === 1)
    assert.equal((await write(port, token)).status, 200, 'the holder goes on')
    assert.equal((await leased(port, { scope: '/jobs/18' })).number, '1', 'and it can be taken')
    assert.equal(upstream.seen.length, 1)
    await proxy.close()

    const { store } = await openStore(proxy.config.store, QUIET)
    t.after(() => store.close())
    const marks = (await store.list('', undefined, 10)).map(({ scope, mark }) => [scope, mark])
    assert.deepEqual(marks, [
      [SCOPE, 1n],
      ['/jobs/18', 1n],
    ])
  })

  /** The old holder has released its lease while its write is in flight, and the next one has asked. */
  async function contested(t: TestContext, overrides: Overrides = {}, body: object = {}) {
    const { url, held, begun } = await heldUpstream(t)
    const folder = await temporaryFolder(t)
    const proxy = await startProxy(t, url, { leases: {}, ...overrides }, {}, folder)
    const { port, adminPort } = proxy
    const first = await leased(port, { scope: SCOPE })
    const old = write(port, first.token)
    await until(() => held.length === 1)
    await release(port, first.lease)
    const client = await connect(t, port)
    client.send(acquireBytes({ scope: SCOPE, holder: 'next', ...body }))
    await until(async () => (await stateOf(adminPort)).waiting === 1, 'the lease waits')
    return { proxy, port, folder, held, begun, first, old, client }
  }

  test('a lease is granted when the write of the old holder has ended, and not before', async (t) => {
    const { proxy, port, held, begun, first, old, client } = await contested(t)
    assert.equal((await write(port, first.token)).status, 409, 'the old holder is stale already')
    assert.equal((await lookUp(port, SCOPE)).status, 404, 'nobody holds the scope yet')
    isProblem(await acquire(port, { scope: SCOPE }), 409, 'lease-held')
    const { mark, inFlight, holder } = await stateOf(proxy.adminPort)
    assert.deepEqual([mark, inFlight, holder], ['2', 1, undefined])
    assert.deepEqual([client.received, proxy.events('lease_granted').length], ['', 1])
    // The first grant counts too if its check for older writes took 0.5 ms, as on a busy machine.
    const waits = () => proxy.metric('fencing_barrier_wait_seconds_count')
    const waitsBefore = await waits()
    held[0]?.end('old')
    assert.equal((await old).body, 'old', 'what was admitted runs to its end')
    await until(() => client.received.includes('"number":"2"'))
    const granted = proxy.events('lease_granted')[1]
    assert.ok(Number(granted?.['waitedForOlderMs']) > 0)
    assert.equal(await waits(), waitsBefore + 1)
    const waited = proxy.events('lease_granted').filter((event) => event['waitedForOlderMs'] !== 0)
    assert.equal(await waits(), waited.length, 'a grant that has not waited is not counted')
    const { token } = JSON.parse(client.received.split('\r\n\r\n')[1] ?? '') as Leased
    const next = write(port, token)
    await until(() => held.length === 2)
    held[1]?.end('new')
    assert.equal((await next).body, 'new')
    assert.deepEqual(begun, ['1', '2'])
  })

  test('a lease waits for older writes for takeoverTimeout, and then gets a 503 that says so', async (t) => {
    const fence = { takeoverTimeoutMs: 1_500 }
    const { proxy, port, held, old, client } = await contested(t, { fence })
    await until(() => client.received.includes('HTTP/1.1 503'))
    assert.match(client.received, /Retry-After: 1\r\n[^]*urn:fencing-proxy:problem:lease-busy/i)
    const [abandoned] = proxy.events('lease_abandoned')
    assert.deepEqual([abandoned?.['token'], abandoned?.['holder']], ['2', 'next'])
    assert.equal(await proxy.metric('fencing_lease_timeouts_total'), 1)
    assert.equal((await stateOf(proxy.adminPort)).waiting, 0)
    held[0]?.end('old')
    await old
    assert.equal((await leased(port, { scope: SCOPE })).number, '3')
  })

  test('a lease waits for longer than takeoverTimeout if its client does', async (t) => {
    const fence = { takeoverTimeoutMs: 100 }
    const { held, old, client } = await contested(t, { fence }, { wait: '1m' })
    // Longer than takeoverTimeout, and than the least time that a commit gets.
    await delay(LEAST_COMMIT_MS + 300)
    assert.equal(client.received, '')
    held[0]?.end('old')
    await old
    await until(() => client.received.includes('"number":"2"'))
  })

  test('a client that disconnects while its lease waits for older writes holds nothing, and the next one has its turn', async (t) => {
    const { proxy, port, held, old, client } = await contested(t)
    const next = acquire(port, { scope: SCOPE, wait: '1m' })
    client.socket.destroy()
    await until(() => proxy.events('lease_abandoned').length === 1)
    await until(async () => (await stateOf(proxy.adminPort)).mark === '3')
    held[0]?.end('old')
    await old
    assert.equal((JSON.parse((await next).body) as Leased).number, '3')
  })

  test('a stop refuses a lease that waits for older writes, and the scope is free after the start', async (t) => {
    const { proxy, folder, held, old, client } = await contested(t)
    const closing = proxy.close()
    // A stop grants leases during the first half of its time.
    proxy.clock.skip(proxy.config.shutdownTimeoutMs / 2)
    await until(() => client.received.includes('urn:fencing-proxy:problem:lease-unavailable'))
    held[0]?.end('old')
    await old
    assert.equal((await closing).clean, true)
    const again = await startProxy(t, proxy.config.upstream.url, { leases: {} }, {}, folder)
    assert.equal((await leased(again.port, { scope: SCOPE })).number, '3')
  })

  test('an upload of the old holder is aborted by the grant alone', async (t) => {
    const { url, begun } = await heldUpstream(t)
    const { port, events } = await startProxy(t, url, {
      ...STREAMING,
      ...SHORT_TIMEOUT,
      leases: {},
    })
    const first = await leased(port, { scope: SCOPE })
    const upload = await connect(t, port)
    upload.send(head(first.token, 'Content-Length: 1000000') + 'x'.repeat(100_000))
    await until(() => begun.length === 1)
    await release(port, first.lease)
    await leased(port, { scope: SCOPE })
    await until(() => upload.received.includes('\r\n\r\n'))
    assert.match(upload.received, /^HTTP\/1\.1 409 [^]*Fencing-Result: superseded/)
    assert.equal(events('superseded')[0]?.['highest'], '2')
  })

  test('a write of the old holder that comes while the grant is being committed waits, and is stale', async (t) => {
    const { promise, open } = gate()
    const granting = gate()
    const upstream = await startUpstream(t)
    let grants = 0
    const slow = beforeCommits((commit) => {
      if (!isGrant(commit) || ++grants !== 2) return undefined
      granting.open()
      return promise
    })
    const { port, metric } = await startProxy(t, upstream.url, { leases: {} }, slow)
    const first = await leased(port, { scope: SCOPE })
    await release(port, first.lease)
    const second = leased(port, { scope: SCOPE })
    await granting.promise
    const old = write(port, first.token)
    await until(async () => (await metric('fencing_waiting')) === 1)
    assert.equal(upstream.seen.length, 0)
    open()
    assert.equal((await second).number, '2')
    assert.equal((await old).status, 409)
  })

  test('repeat: once takes the token of a lease once', async (t) => {
    const upstream = await startUpstream(t)
    const routes = [{ ...ROUTE, repeat: 'once' } as const]
    const { port } = await startProxy(t, upstream.url, { leases: {}, routes })
    const first = await leased(port, { scope: SCOPE })
    assert.equal((await write(port, first.token)).status, 200)
    assert.equal((await write(port, first.token)).headers['fencing-result'], 'repeated')
    await release(port, first.lease)
    const second = await leased(port, { scope: SCOPE })
    assert.equal((await write(port, second.token)).status, 200)
  })

  test('repeat: once: a lease that has not written yet may write after a restart, and then no more', async (t) => {
    const upstream = await startUpstream(t)
    const folder = await temporaryFolder(t)
    const overrides = { leases: {}, routes: [{ ...ROUTE, repeat: 'once' } as const] }
    const first = await startProxy(t, upstream.url, overrides, {}, folder)
    const [idle, busy] = [
      await leased(first.port, { scope: SCOPE }),
      await leased(first.port, { scope: '/jobs/18' }),
    ]
    const at18 = { path: '/jobs/18/state' }
    assert.equal((await write(first.port, busy.token, at18)).status, 200)
    await first.close()
    const second = await startProxy(t, upstream.url, overrides, {}, folder)
    const results = [
      await write(second.port, idle.token),
      await write(second.port, idle.token),
      await write(second.port, busy.token, at18),
    ].map(({ headers }) => headers['fencing-result'])
    assert.deepEqual(results, ['accepted', 'repeated', 'repeated'])
  })

  test('a route that only observes logs what the fence would have said, and forwards', async (t) => {
    const upstream = await startUpstream(t)
    const routes = [{ ...ROUTE, mode: 'observe' } as const]
    const { port, events, adminPort } = await startProxy(t, upstream.url, { leases: {}, routes })
    const response = await write(port, 5)
    assert.deepEqual([response.status, response.headers['fencing-result']], [200, undefined])
    await until(() => events('unissued_write').length === 1)
    assert.match(String(events('unissued_write')[0]?.['msg']), /was forwarded/)
    assert.deepEqual(await scopesOn(adminPort), [])
  })

  test('marks from before leases were on stay, but only a lease gives a token above them', async (t) => {
    const upstream = await startUpstream(t)
    const folder = await temporaryFolder(t)
    const without = await startProxy(t, upstream.url, {}, {}, folder)
    await write(without.port, 1000)
    await without.close()
    const { port } = await startProxy(t, upstream.url, { leases: {} }, {}, folder)
    for (const token of [999, 1000, 1001]) {
      assert.equal((await write(port, token)).headers['fencing-result'], 'unissued')
    }
    const { token, number } = await leased(port, { scope: SCOPE })
    assert.equal(number, '1001')
    assert.equal((await write(port, token)).status, 200)
  })
})

/** What a program has left behind. */
async function leasesOn(file: string): Promise<readonly LeaseRow[]> {
  const { store } = await openStore({ type: 'sqlite', path: file, create: false }, QUIET)
  try {
    return await store.leases(undefined, 10_000)
  } finally {
    await store.close()
  }
}

/** The real program with leases, in `folder`. */
function start(t: TestContext, url: string, folder: string, settings: object = {}) {
  return startProgram(t, url, { folder, settings: { leases: {}, ...settings } })
}

describe('leases over kill -9', () => {
  test('a lease after the crash is granted when what was in flight has settled', async (t) => {
    const settleMs = 2_000
    const { url, held, begun } = await heldUpstream(t)
    const folder = await temporaryFolder(t)
    const settings = { ...SHORT_WAITS, fence: { settle: `${settleMs}ms` } }
    const first = await start(t, url, folder, settings)
    const { token, lease } = await leased(first.port, { scope: SCOPE })
    const lost = assert.rejects(write(first.port, token))
    await until(() => held.length === 1)
    await first.kill()
    await lost

    const since = performance.now()
    const second = await start(t, url, folder, settings)
    assert.equal(second.events('unclean_start').length, 1)
    assert.equal((await renew(second.port, lease)).status, 200, 'the lease has outlived the crash')
    await release(second.port, lease)
    const next = await leased(second.port, { scope: SCOPE })
    assert.ok(performance.now() - since >= SHORT_WAIT_MS + settleMs)
    const written = write(second.port, next.token)
    await until(() => begun.length === 2)
    held[1]?.end('done')
    assert.equal((await written).status, 200)
  })

  test('no token is issued twice, and tokens rise, over kill -9 in the midst of many grants', async (t) => {
    const upstream = await startUpstream(t)
    const folder = await temporaryFolder(t)
    const issued = new Map<string, bigint[]>()
    let left: readonly LeaseRow[] = []
    for (let round = 1; round <= 4; round++) {
      const program = await start(t, upstream.url, folder, SHORT_WAITS)
      for (const { id } of left) assert.equal((await release(program.port, id)).status, 204)
      /** Granted and not released, as far as their holders know. */
      const alive = new Map<string, Leased>()
      let responses = 0
      const worker = async (scope: string) => {
        for (;;) {
          const response = await acquire(program.port, { scope, ttl: '1h' })
          const granted = JSON.parse(response.body) as Leased
          issued.set(scope, [...(issued.get(scope) ?? []), BigInt(granted.number)])
          alive.set(scope, granted)
          if (++responses === round * 20) void program.kill()
          await write(program.port, granted.token, { path: `${scope}/state` })
          alive.delete(scope)
          await release(program.port, granted.lease)
        }
      }
      const scopes = Array.from({ length: 12 }, (_, i) => `/jobs/${i}`)
      await Promise.allSettled(scopes.map(worker))
      await program.kill()
      left = await leasesOn(path.join(folder, 'fence.db'))
      for (const { scope, lease, number } of alive.values()) {
        const row = left.find(({ id }) => id === lease)
        assert.deepEqual([row?.scope, row?.token], [scope, BigInt(number)])
      }
    }
    const all = [...issued.values()]
    assert.ok(all.flat().length > 100, `${all.flat().length} tokens`)
    for (const tokens of all) {
      assert.ok(
        tokens.every((token, i) => i === 0 || token > (tokens[i - 1] ?? 0n)),
        tokens.join(),
      )
    }
  })

  test('every lease that lives is there again, with its whole time, and at once', async (t) => {
    const upstream = await startUpstream(t)
    const folder = await temporaryFolder(t)
    const first = await start(t, upstream.url, folder)
    const COUNT = 2_000
    const leases: Leased[] = []
    const scopes = Array.from({ length: COUNT }, (_, i) => `/jobs/${i}`)
    const worker = async () => {
      for (let scope = scopes.pop(); scope !== undefined; scope = scopes.pop()) {
        leases.push(await leased(first.port, { scope, ttl: '1h' }))
      }
    }
    await Promise.all(Array.from({ length: 50 }, worker))
    const [released, ...living] = leases
    await release(first.port, released?.lease ?? '')
    await first.kill()

    const second = await start(t, upstream.url, folder)
    const active = () => readMetric(second.adminPort, 'fencing_leases_active')
    assert.equal(await active(), COUNT - 1)
    assert.equal((await renew(second.port, released?.lease ?? '')).status, 410)
    for (const grant of living.slice(0, 5)) {
      const response = await renew(second.port, grant.lease)
      assert.deepEqual(JSON.parse(response.body), { ...grant, ttl: '1h' })
      assert.equal((await acquire(second.port, { scope: grant.scope })).status, 409)
    }
    assert.equal(await exitCodeOf(second), 0)
  })
})

/** The exit code of an orderly end. */
async function exitCodeOf(program: Started): Promise<number | null> {
  program.child.kill('SIGTERM')
  const { code } = await program.ended
  return code
}
