import assert from 'node:assert/strict'
import net from 'node:net'
import { describe, test, type TestContext } from 'node:test'
import { periodOf } from '../../../src/client/timing.ts'
import type { LeaseStatus } from '../../../src/core/lease/schemas.ts'
import type { ScopeList } from '../../../src/explain/views.ts'
import { Once } from '../../../src/tools/run/once.ts'
import { readSettings, type RunFlags } from '../../../src/tools/run/settings.ts'
import { getJson, told } from '../../support/admin/ask.ts'
import type { Overrides } from '../../support/config.ts'
import { temporaryFolder } from '../../support/folder.ts'
import { finish, leased, lookUp } from '../../support/lease/asks.ts'
import { until } from '../../support/poll.ts'
import { startProxy } from '../../support/proxy.ts'
import { startRawUpstream, startUpstream } from '../../support/upstream.ts'
import { SCOPE, startRun } from './wrapper.ts'

const HOUR_MS = 3_600_000

/** It sorts before `SCOPE`, so a run asks for it first. */
const OTHER = '/jobs/1'

async function start(t: TestContext, overrides: Overrides = { leases: {} }, folder?: string) {
  const proxy = await startProxy(t, (await startUpstream(t)).url, overrides, {}, folder)
  const url = `http://127.0.0.1:${proxy.port}`
  const isHeld = async () => (await lookUp(proxy.port, SCOPE)).status === 200
  const said: string[] = []
  async function ownOnce(flags: Partial<RunFlags> = {}) {
    const usual = { url, scope: [SCOPE], grace: '5s', tokenHeader: 'Fencing-Token' }
    const settings = await readSettings({ ...usual, onceWithin: '1h', ...flags }, {})
    const once = new Once(settings, settings.onceWithinMs ?? 0)
    return once.own(t.signal, (message) => void said.push(message))
  }
  const someoneWaits = () =>
    until(async () =>
      (await getJson<ScopeList>(proxy, '/scopes')).scopes.some(({ waiting }) => waiting > 0),
    )
  const status = async () => told(await lookUp(proxy.port, SCOPE)) as LeaseStatus
  return { proxy, port: proxy.port, url, isHeld, said, ownOnce, someoneWaits, status }
}

describe('a run with --once-within', () => {
  test('records a success in its first scope, and releases the others', async (t) => {
    const { port, ownOnce, said, status } = await start(t)
    await (await ownOnce({ scope: [SCOPE, OTHER], holder: 'a' })).release(undefined, true)
    const { holder, done } = await status()
    assert.deepEqual([holder, done, (await lookUp(port, OTHER)).status], ['a', true, 404])
    await assert.rejects(ownOnce({ scope: [SCOPE, OTHER] }), { exitCode: 0 })
    assert.equal((await leased(port, { scope: OTHER })).number, '2')
    assert.deepEqual(said, [])
  })

  for (const scope of [[SCOPE], [SCOPE, OTHER]]) {
    test(`stops waiting for ${scope.at(-1)} when the holder of its first scope is done`, async (t) => {
      const { port, ownOnce, said, someoneWaits } = await start(t)
      await leased(port, { scope: OTHER })
      const { lease } = await leased(port, { scope: SCOPE })
      const skipped = assert.rejects(ownOnce({ scope }), { exitCode: 0 })
      await someoneWaits()
      await finish(port, lease, '2m')
      await skipped
      assert.deepEqual(said, [])
    })

    test(`says that it repeats the job, if it has waited for ${scope.at(-1)} behind a failed run`, async (t) => {
      const { ownOnce, said, someoneWaits } = await start(t)
      const first = await ownOnce({ scope, holder: 'a' })
      const second = ownOnce({ scope, holder: 'b' })
      await someoneWaits()
      await first.release(undefined, false)
      await (await second).release()
      assert.match(said.join('\n'), /^a held \/jobs\/17 .* repeats the job\.$/)
    })
  }

  test('stays silent if the proxy restarts while it waits for another run', async (t) => {
    const folder = await temporaryFolder(t)
    const first = await start(t, undefined, folder)
    let current = first
    const { url } = await startRawUpstream(t, (socket) => {
      const onward = net.connect(current.port, '127.0.0.1').on('error', () => socket.destroy())
      socket
        .on('close', () => onward.destroy())
        .pipe(onward)
        .pipe(socket)
    })
    const { lease } = await leased(first.port, { scope: SCOPE, ttl: '10m' })
    const skipped = assert.rejects(first.ownOnce({ url }), { exitCode: 0 })
    await first.someoneWaits()
    await first.proxy.close()
    current = await start(t, undefined, folder)
    await current.someoneWaits()
    await finish(current.port, lease, '1h')
    await skipped
    assert.deepEqual(first.said, [])
  })

  test('says why it waits if it has never reached the proxy', async (t) => {
    const { proxy, ownOnce, said } = await start(t)
    await proxy.close()
    await assert.rejects(ownOnce({ wait: '2s' }), { exitCode: 69 })
    assert.match(said.join('\n'), /^waiting for .* No response/)
  })

  test('waits for a record in its last minute, and then repeats nothing', async (t) => {
    const { proxy, port, ownOnce, said, someoneWaits } = await start(t)
    await finish(port, (await leased(port, { scope: SCOPE })).lease, '59s')
    await assert.rejects(ownOnce({ wait: '5s' }), { exitCode: 0 }, 'it outlasts this wait')
    const next = ownOnce()
    await someoneWaits()
    proxy.clock.skip(59_000)
    await (await next).release()
    assert.deepEqual(said, [])
  })

  test('takes no name for a record, and exits with 75 if the job outlasts its wait', async (t) => {
    const { port, ownOnce } = await start(t)
    await leased(port, { scope: SCOPE, holder: 'a.done (done)' })
    await assert.rejects(ownOnce({ wait: '10ms' }), { exitCode: 75 })
  })

  test('is refused above leases.maxTtl, and keeps no lease', async (t) => {
    const { ownOnce, isHeld } = await start(t, { leases: { maxTtlMs: HOUR_MS / 2 } })
    await assert.rejects(ownOnce(), { exitCode: 2, message: /leases\.maxTtl, which is 30m$/ })
    assert.equal(await isHeld(), false)
  })

  test('only releases its lease if the job has outlasted the period', async (t) => {
    const { ownOnce, isHeld, said } = await start(t)
    await (await ownOnce({ onceWithin: '1ms' })).release(undefined, true)
    assert.deepEqual([await isHeld(), said], [false, []])
  })

  test('says so if its lease has ended before the record', async (t) => {
    const { proxy, ownOnce, said } = await start(t)
    const ownership = await ownOnce({ ttl: '10m' })
    proxy.clock.skip(HOUR_MS)
    await ownership.release(undefined, true)
    assert.match(said.join('\n'), /^the job is done, but .* may repeat it\.$/)
  })
})

describe('the program with --once-within', () => {
  const FLAGS = ['--once-within', '1h']

  test('runs the job again after a failure, a signal or a death, but not after a success', async (t) => {
    const { proxy, url, someoneWaits, status } = await start(t)
    const job = (holder: string) =>
      startRun(
        t,
        url,
        [...FLAGS, '--holder', holder],
        'trap "exit 0" TERM; echo; read code; exit $code',
      )
    let holder = job('0')
    await holder.firstLine()
    const ends = [
      () => holder.child.stdin.end('1\n'),
      () => holder.child.kill('SIGTERM'),
      async () => {
        holder.child.kill('SIGKILL')
        await holder.exits('SIGKILL')
        proxy.clock.skip(periodOf((await status()).remaining) ?? 0)
      },
    ]
    for (const [i, end] of ends.entries()) {
      const next = job(String(i + 1))
      await someoneWaits()
      await end()
      await next.firstLine()
      await until(() => new RegExp(`${i} held .* repeats the job`).test(next.stderr))
      holder = next
    }
    const last = job('last')
    await someoneWaits()
    holder.child.stdin.end('0\n')
    await holder.exits(0)
    await last.exits(0)
    assert.equal(last.stdout + last.stderr, '')
    const { done, remaining } = await status()
    assert.ok(done && (periodOf(remaining) ?? Infinity) < HOUR_MS)
  })
})
