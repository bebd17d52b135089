/** During a rolling update, the last release and this build share a store. */
import assert from 'node:assert/strict'
import { describe, test } from 'node:test'
import type { HistoryEntry } from '../../../src/evidence/history/history.ts'
import type { Overview } from '../../../src/explain/views.ts'
import { getJson } from '../../support/admin/ask.ts'
import { CLI } from '../../support/built.ts'
import { command as inProcess } from '../../support/cli/console.ts'
import { command, stop } from '../../support/cli/operator.ts'
import { assertLandsLast, FENCED, LATE, startLateApi } from '../../support/late-api.ts'
import { leased, release } from '../../support/lease/asks.ts'
import { until } from '../../support/poll.ts'
import { connect } from '../../support/raw-client.ts'
import { request, write } from '../../support/request.ts'
import { SHORT_WAITS, type Started } from '../../support/program.ts'
import { lackingHistory, releasedCli } from '../../support/releases.ts'
import { overEach, startFleet } from './fleet.ts'

/** Waits until each of the two replicas gets the other's responses. */
async function untilAcquainted(both: readonly Started[]): Promise<void> {
  for (const replica of both) {
    await until(async () => {
      const { replicas } = await getJson<Overview>(replica, '/overview')
      return replicas.length === 1 && replicas[0]?.trouble === undefined
    })
  }
}

async function kindsOf(replica: Started): Promise<string[]> {
  const { findings } = await getJson<Overview>(replica, '/overview')
  return findings.map(({ kind }) => kind)
}

describe('the last release and this build', { skip: lackingHistory() }, async () => {
  const released = await releasedCli()

  overEach(1, (server) => {
    test('accept each other’s leases and seals', async (t) => {
      const fleet = await startFleet(t, server())
      const settings = { leases: {}, store: server().store('mixed') }
      const old = await fleet.join(settings, released)
      await until(() => old.events('leads').length > 0)
      const current = await fleet.join(settings)
      await untilAcquainted([old, current])
      const first = await leased(current.port, { scope: '/jobs/17' })
      assert.equal((await write(current.port, first.token)).status, 200)
      await release(current.port, first.lease)
      const second = await leased(old.port, { scope: '/jobs/17' })
      assert.equal((await write(old.port, second.token)).status, 200)
      assert.equal((await write(current.port, first.token)).status, 409)
    })

    test('take scopes from each other, also after the release has restarted', async (t) => {
      const fleet = await startFleet(t, server())

      const settings = { store: server().store('turns') }
      let old = await fleet.join(settings, released)
      const current = await fleet.join(settings)
      const takeAll = async ({ port }: Started, token: number) => {
        const writes = Array.from({ length: 60 }, (_, i) =>
          write(port, token, { path: `/jobs/${i}` }),
        )
        for (const { status } of await Promise.all(writes)) assert.equal(status, 200)
      }
      for (const token of [1, 3, 5]) {
        await takeAll(old, token)
        await takeAll(current, token + 1)
      }
      old.child.kill('SIGTERM')
      await old.ended
      old = await fleet.join(settings, released)
      await takeAll(old, 7)
      assert.equal((await write(current.port, 6)).status, 409)
    })

    test('say that unblock cannot end the waits of the release, which takes no offence', async (t) => {
      const fleet = await startFleet(t, server())
      const [old, current] = [await fleet.join({}, released), await fleet.join()]
      await untilAcquainted([old, current])
      const { code, output } = await command(current, 'unblock /jobs/17 --yes')
      assert.match(output, /runs 2\.0\.0, which cannot end a wait/)
      assert.deepEqual([code, old.events('request_refused')], [1, []])
    })

    test('tell an operator that the release has no commands with --url, and forward nothing', async (t) => {
      const fleet = await startFleet(t, server())
      for (const settings of [{}, { leases: {}, store: server().store('remote') }]) {
        const old = await fleet.join(settings, released)
        const args = ['status', '--url', `http://127.0.0.1:${old.port}`]
        const { failure } = await inProcess(args, { env: { FENCING_KEY: 'key' } })
        assert.match(failure?.message ?? '', /older than 3\.0\.0/)
      }
      assert.deepEqual(fleet.begun, [])
    })

    test('keep a settle that this build recorded at its stop', async (t) => {
      const fleet = await startFleet(t, server())
      const old = await fleet.join({}, released)
      const current = await fleet.join({ ...SHORT_WAITS, fence: { settle: '4s' } })
      const timedOut = write(current.port, 41, { path: '/jobs/17/held' })
      await until(() => fleet.held.length === 1)
      const respondedAt = performance.now()
      fleet.held[0]?.writeHead(504).end()
      await timedOut
      current.child.kill('SIGTERM')
      assert.equal((await current.ended).code, 0)
      assert.equal((await write(old.port, 42)).status, 200)
      assert.ok((fleet.begun.at(-1)?.at ?? 0) - respondedAt >= 4_000)
    })

    test('show each other’s writes with the commands of both, and no finding', async (t) => {
      const fleet = await startFleet(t, server())
      const both = [await fleet.join({}, released), await fleet.join()] as const
      await untilAcquainted(both)
      for (const [i, { port }] of both.entries())
        assert.equal((await write(port, 41 + i)).status, 200)
      for (const replica of both) {
        await until(async () => {
          const entries = await getJson<HistoryEntry[]>(replica, '/history?event=write')
          return entries.length === 2
        })
        const { findings, routes } = await getJson<Overview>(replica, '/overview')
        assert.deepEqual([findings, routes[0]?.fenced], [[], 2])
        for (const program of [released, CLI]) {
          for (const [line, expected] of [
            ['status', /All is well/],
            ['show /jobs/17', /write +42 [^]*write +41 /],
            ['history', /write +42 [^]*write +41 /],
          ] as const) {
            const { code, output } = await command(replica, line, program)
            assert.match(output, expected)
            assert.doesNotMatch(output, /incomplete/)
            assert.equal(code, 0)
          }
        }
      }
    })

    test('enforce only after the writes that the release has observed', async (t) => {
      const api = await startLateApi(t)
      const upstream = { url: api.url, responseTimeout: '10s' }
      // The API works for longer after its 202 than the fleet's `settle` allows.
      const fleet = await startFleet(t, server(), { upstream, fence: {} })
      const old = await fleet.join(
        { routes: [{ path: '/jobs/{job}/**', mode: 'observe' }] },
        released,
      )
      const current = await fleet.join()
      assert.equal((await write(current.port, 43, FENCED)).status, 503)
      assert.equal((await write(old.port, 42, LATE.queuedLong)).status, 202)
      await stop(old)
      await assertLandsLast(api, current)
    })

    test('name the settings in which they differ', async (t) => {
      const fleet = await startFleet(t, server())
      const both = [await fleet.join({}, released), await fleet.join({ unmatchedWrites: 'pass' })]
      await untilAcquainted(both)
      for (const replica of both) {
        const { findings } = await getJson<Overview>(replica, '/overview')
        const differing = findings.find((one) => one.kind === 'modes_differ')
        assert.deepEqual(differing?.settings, ['unmatchedWrites'])
      }
    })

    test('explain each other’s findings', async (t) => {
      const fleet = await startFleet(t, server())
      const fence = { settle: '5m', takeoverTimeout: '100ms' }
      const both = [await fleet.join({ fence }, released), await fleet.join({ fence })] as const
      const [old, current] = both
      await untilAcquainted(both)
      // An unknown outcome at one replica, a long wait at the other, and each kind of refusal at both.
      const aborted = write(current.port, 1, { path: '/jobs/17/held' })
      await until(() => fleet.held.length === 1)
      fleet.held[0]?.destroy()
      await aborted
      await write(old.port, 2)
      for (const { port } of both) {
        await write(port, 2, { path: '/jobs/18/x' })
        for (const path of ['/jobs/18/x', '/v2/jobs/18', '/jobs/18/a;b']) {
          for (let i = 0; i < 4; i++) await write(port, 1, { path })
          for (let i = 0; i < 4; i++) await request(port, { method: 'POST', path })
        }
        const invalid = await connect(t, port)
        invalid.send('PUT /jobs/18/x?city=K\xf6ln x HTTP/1.1\r\n\r\n')
        await until(() => invalid.received !== '')
      }
      for (const replica of both)
        await until(async () => (await kindsOf(replica)).includes('scopes_waiting'))
      assert.deepEqual(await kindsOf(old), await kindsOf(current))
      // Each proxy is read by the commands of the other build.
      for (const [replica, program] of [
        [old, CLI],
        [current, released],
      ] as const) {
        for (const line of ['status', 'show /jobs/17', 'show /jobs/18', 'scopes --waiting']) {
          const { code, output } = await command(replica, line, program)
          assert.ok(code === 0 || (code === 1 && line === 'status'), output)
          assert.match(output, /\/jobs\/1[78]/)
          assert.doesNotMatch(output, /undefined|NaN|Error|cannot explain|All is well/)
        }
      }
    })
  })
})
