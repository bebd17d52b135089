import assert from 'node:assert/strict'
import { describe, test, type TestContext } from 'node:test'
import { MAX_PART, formatToken, joinToken, type Token } from '../../../src/model/token.ts'
import { Write } from '../../../src/core/fence/write.ts'
import type { Store } from '../../../src/core/store/store.ts'
import { allLeases, raise } from '../../support/stores/session.ts'
import { soon, started, tokenOf } from './service.ts'

const LAST = joinToken(MAX_PART, MAX_PART)

/** The tests of the lease service that run over each embedded store. */
export function describeLeases(name: string, open: (t: TestContext) => Promise<Store>): void {
  describe(`leases over a store: ${name}`, () => {
    test('a scope is granted, held, renewed and released, each time by a higher token', async (t) => {
      const service = await started(await open(t))
      const first = await service.acquire('/jobs/17')
      assert.equal(formatToken(first.token), '1')
      assert.equal(service.leases.find('/jobs/17'), service.granted[0]?.lease)
      const held = await service.ask('/jobs/17').response
      assert.ok(held.is === 'held' && held.lease?.id === first.id)
      service.clock.advance(900)
      assert.equal(service.leases.remainingMs(first), 100)
      const renewed = service.leases.renew(first.id)
      assert.equal(renewed?.scope, '/jobs/17')
      assert.equal(renewed.lease.token, first.token)
      assert.equal(service.leases.remainingMs(renewed.lease), 1_000)
      assert.equal(service.leases.active, 1)
      assert.equal(service.leases.oldestMs, 900)
      assert.equal(await service.leases.release(first.id), true)
      assert.equal(await service.leases.release(first.id), false, 'once')
      assert.equal(service.leases.renew(first.id), undefined)
      assert.equal(service.leases.find('/jobs/17'), undefined)
      const second = await service.acquire('/jobs/17')
      assert.equal(formatToken(second.token), '2')
      assert.notEqual(second.id, first.id)
      assert.deepEqual(
        service.ended.map(({ why, heldMs }) => [why, heldMs]),
        [['released', 900]],
      )
      assert.deepEqual(
        service.granted.map(({ from }) => from),
        [undefined, first.token],
      )
    })

    test('scopes have sequences and leases of their own', async (t) => {
      const service = await started(await open(t))
      const scopes = ['/a', '/b', '/c']
      const leases = await Promise.all(scopes.map((scope) => service.acquire(scope)))
      assert.deepEqual(
        leases.map(({ token }) => formatToken(token)),
        ['1', '1', '1'],
      )
      assert.equal(new Set(leases.map(({ id }) => id)).size, 3)
      await service.leases.release(leases[0]?.id ?? '')
      assert.equal(service.leases.find('/b')?.id, leases[1]?.id)
    })

    test('an id cannot be guessed: 144 random bits, in an alphabet for URLs', async (t) => {
      const service = await started(await open(t))
      const { id } = await service.acquire('/a')
      assert.match(id, /^[A-Za-z0-9_-]{24}$/)
      for (const other of ['', id.slice(1), `${id}=`, id.toUpperCase(), '__proto__']) {
        if (other === id) continue
        assert.equal(service.leases.renew(other), undefined)
        assert.equal(await service.leases.release(other), false)
      }
      assert.equal(service.leases.find('/a')?.id, id)
    })

    test('expiry is noticed by time alone, and the one who waits has the scope then', async (t) => {
      const service = await started(await open(t))
      await service.acquire('/a', { ttlMs: 100 })
      const waiting = service.ask('/a', { holder: 'next', waitMs: 500 })
      service.clock.advance(99)
      assert.equal(await soon(waiting.response), undefined)
      service.clock.advance(1)
      const response = await waiting.response
      assert.equal(tokenOf(response), '2')
      assert.deepEqual(
        service.ended.map(({ why, heldMs }) => [why, heldMs]),
        [['expired', 100]],
      )
    })

    test('a token is never issued twice: not after release, expiry, or when a client disconnected', async (t) => {
      const store = await open(t)
      const service = await started(store)
      const tokens: string[] = []
      for (let round = 0; round < 4; round++) {
        const lease = await service.acquire('/a', { ttlMs: 100, waitMs: 500 })
        tokens.push(formatToken(lease.token))
        if (round % 2 === 0) await service.leases.release(lease.id)
        else service.clock.advance(100)
        service.ask('/a').abandon()
      }
      // It resolves when the store has all changes.
      await service.leases.handOver()
      assert.deepEqual(tokens, ['1', '3', '5', '7'])
      assert.equal(service.ended.filter(({ why }) => why === 'abandoned').length, 4)
      assert.deepEqual(await allLeases(store), [], 'nothing that is over is kept')
      assert.equal(service.leases.active, 0)
    })

    test('the sequence goes on above a mark from elsewhere, into the next generation if need be', async (t) => {
      const store = await open(t)
      const service = await started(store)
      const marks = {
        '/a': 1000n as Token,
        '/b': joinToken(0n, MAX_PART),
        '/c': joinToken(7n, 41n),
        '/d': LAST,
      }
      for (const [scope, mark] of Object.entries(marks))
        await service.replica.raise(raise(scope, mark))
      const tokens = ['/a', '/b', '/c'].map((scope) => service.ask(scope).response)
      assert.deepEqual((await Promise.all(tokens)).map(tokenOf), ['1001', '1.0', '7.42'])
      assert.equal(
        (await service.ask('/d').response).is,
        'unavailable',
        'nothing is above the last',
      )
      assert.equal((await store.read('/d'))?.mark, LAST)
    })

    test('the fence knows the new owner before its client does', async (t) => {
      const service = await started(await open(t))
      const lease = await service.acquire('/a')
      const next = service.ask('/a', { waitMs: 500 })
      await service.leases.release(lease.id)
      await next.response
      const decision = service.fence.decide(new Write('/a', lease.token, 'r', false))
      assert.deepEqual(decision, { verdict: 'stale', highest: 2n })
    })
  })
}
