import assert from 'node:assert/strict'
import { describe, test } from 'node:test'
import { FencingClient, LeaseUnavailableError } from '../../../src/client/client.ts'
import { told } from '../../support/admin/ask.ts'
import { CLI } from '../../support/built.ts'
import { leased, lookUp, release, renew, type Leased } from '../../support/lease/asks.ts'
import { until } from '../../support/poll.ts'
import { write } from '../../support/request.ts'
import { lackingHistory, releasedCli } from '../../support/releases.ts'
import { overEach, startFleet } from '../replicas/fleet.ts'

/** A leader of the last release sends no `maxTtl`. */
async function assertRenews(port: number, grant: Leased): Promise<void> {
  const renewed = told(await renew(port, grant.lease)) as Leased
  assert.deepEqual({ ...renewed, maxTtl: '' }, { ...grant, maxTtl: '' })
}

describe('beside the last release', { skip: lackingHistory() }, async () => {
  const released = await releasedCli()

  overEach(1, (server) => {
    test('it relays to a leader of this build, and takes its leases over', async (t) => {
      const fleet = await startFleet(t, server())
      const settings = { leases: {}, store: server().store('leader') }
      const current = await fleet.join(settings)
      await until(() => current.events('leads').length > 0)
      const old = await fleet.join(settings, released)
      const grants = [
        await leased(old.port, { scope: '/jobs/1', ttl: '1h' }),
        await leased(current.port, { scope: '/jobs/2', ttl: '1h', retrySecret: 'a'.repeat(22) }),
      ]
      const useAll = async () => {
        for (const grant of grants) {
          await assertRenews(old.port, grant)
          assert.equal((await write(old.port, grant.token, { path: grant.scope })).status, 200)
        }
      }
      await useAll()
      current.child.kill('SIGTERM')
      await until(() => old.events('leads').length > 0)
      await useAll()
    })

    for (const [role, builds] of [
      ['leader', [released, CLI]],
      ['follower', [CLI, released]],
    ] as const) {
      test(`a try ends in time and leaves no lease, although its ${role} ignores Prefer`, async (t) => {
        const fleet = await startFleet(t, server(), { leases: {}, fence: {} })
        const leader = await fleet.join({}, builds[0])
        await until(() => leader.events('leads').length > 0)
        const { port } = await fleet.join({}, builds[1])
        const scope = '/jobs/1'
        const first = await leased(port, { scope })
        const older = write(port, first.token, { path: `${scope}/held` })
        await until(() => fleet.held.length > 0)
        await release(port, first.lease)
        const client = new FencingClient(`http://127.0.0.1:${port}`, { takeoverTimeout: '0s' })
        await assert.rejects(client.acquire({ scope }), (error: Error) => {
          assert.ok(error instanceof LeaseUnavailableError)
          assert.match(String(error.cause), /timed out after 3000 ms/)
          return true
        })
        await until(() => leader.events('lease_abandoned').length === 1)
        fleet.held[0]?.end()
        await older
        assert.equal((await lookUp(port, scope)).status, 404)
        await client.withLease({ scope }, () => undefined)
      })
    }
  })
})

describe('beside the last release, under load', { skip: lackingHistory() }, async () => {
  const builds = [await releasedCli(), CLI]

  overEach(1, (server) => {
    test('the leadership passes between the two builds in both directions, and no job fails', async (t) => {
      const fleet = await startFleet(t, server())
      const settings = { leases: {}, store: { ...server().store('turns'), sessionTtl: '20s' } }
      let leader = await fleet.join(settings, builds[0])
      const held = await leased(leader.port, { scope: '/jobs/held', ttl: '1h' })
      for (const turn of [1, 2, 3, 4]) {
        const next = await fleet.join(settings, builds[turn % 2])
        const work = async (scope: string) => {
          for (let isLast = false; !isLast;) {
            isLast = next.events('leads').length > 0
            const { lease, token } = await leased(next.port, { scope })
            assert.equal((await write(next.port, token, { path: scope })).status, 200)
            assert.equal((await renew(next.port, lease)).status, 200)
            assert.equal((await release(next.port, lease)).status, 204)
          }
        }
        const { child, ended } = leader
        const before = fleet.begun.length
        const stopping = until(() => fleet.begun.length > before + 9).then(() => child.kill())
        await Promise.all([stopping, ...['/jobs/1', '/jobs/2', '/jobs/3'].map(work)])
        assert.equal((await ended).code, 0)
        await assertRenews(next.port, held)
        leader = next
      }
    })
  })
})
