import assert from 'node:assert/strict'
import path from 'node:path'
import { describe, test, type TestContext } from 'node:test'
import { Fence } from '../../src/fence/fence.ts'
import { Barrier } from '../../src/fence/barrier.ts'
import { Write } from '../../src/fence/write.ts'
import type { LeaseResult, End, Lease } from '../../src/lease/lease.ts'
import { Leases, type Acquiring, type LeaseEvents } from '../../src/lease/leases.ts'
import { Replica } from '../../src/fence/replica/replica.ts'
import { StoreError, type Store } from '../../src/store/store.ts'
import { MemoryStore } from '../store/memory.ts'
import { openStore } from '../../src/store/open.ts'
import { MAX_PART, formatToken, joinToken, type Token } from '../../src/base/token.ts'
import { embeddedMemory, withCalls } from '../support/store.ts'
import { temporaryFolder, until } from '../support/harness.ts'
import { allLeases, QUIET, raise } from '../store/session.ts'
import { linkTo, ManualClock, SILENT, type Fate } from '../simulation/world.ts'

const FENCE = { takeoverTimeoutMs: 60_000, settleMs: 50, maxWaiting: 100 }
const LAST = joinToken(MAX_PART, MAX_PART)
const LIMITS = { maxWaiting: 100, takeoverTimeoutMs: 60_000, commitTimeoutMs: 1_000 }

/** The lease service over a store that nobody shares, with its own clock. */
class Service {
  readonly clock: ManualClock
  readonly replica: Replica
  readonly fence: Fence
  readonly barrier: Barrier
  readonly leases: Leases
  readonly granted: { scope: string; lease: Lease; from: Token | undefined; clearedMs: number }[] =
    []
  readonly ended: { scope: string; lease: Lease; why: End; heldMs: number }[] = []
  /** False while writes may be in flight under another scope name. */
  isNamed = true

  constructor(store: Store, limits = LIMITS, clock = new ManualClock(), fence = FENCE) {
    this.clock = clock
    const session = { sessionTtlMs: Infinity, settleMs: fence.settleMs }
    this.replica = new Replica(store, session, clock, SILENT)
    this.barrier = new Barrier(() => fence, clock)
    const takeover = () => undefined
    this.fence = new Fence(
      this.replica,
      this.barrier,
      () => ({ ...fence, commitTimeoutMs: 1_000, leases: true, cachedMarks: 100, idleMs: 60_000 }),
      clock,
      { takeover },
    )
    const events: LeaseEvents = {
      left: () => undefined,
      granted: (scope, lease, _request, from, clearedMs) =>
        this.granted.push({ scope, lease, from, clearedMs }),
      ended: (scope, lease, why, heldMs) => this.ended.push({ scope, lease, why, heldMs }),
    }
    const isNamed = () => this.isNamed
    this.leases = new Leases(
      this.fence,
      this.barrier,
      this.replica,
      () => limits,
      clock,
      events,
      isNamed,
    )
  }

  async start(): Promise<this> {
    await this.replica.start(this.fence)
    await this.leases.restore()
    return this
  }

  async stop(clean: boolean): Promise<void> {
    this.leases.stop()
    this.fence.close()
    await this.replica.stop(clean)
  }

  ask(scope: string, { holder = 'h', ttlMs = 1_000, waitMs = 0 } = {}): Acquiring {
    return this.leases.acquire(scope, { holder, ttlMs, waitMs, requestId: 'r' })
  }

  /** Every call has the same `retrySecret`. */
  retry(waitMs = 0): Acquiring {
    return this.leases.acquire('/a', {
      holder: 'h',
      ttlMs: 1_000,
      waitMs,
      requestId: 'r',
      retrySecret: 's',
    })
  }

  async acquire(scope: string, terms: { ttlMs?: number } = {}): Promise<Lease> {
    const response = await this.ask(scope, terms).response
    assert.ok(response.is === 'granted', response.is)
    return response.lease
  }
}

const started = (store: Store) => new Service(store).start()

function tokenOf(response: LeaseResult): string | undefined {
  return response.is === 'granted' ? formatToken(response.lease.token) : undefined
}

/** The response, if it is there already. */
async function soon(response: Promise<LeaseResult>): Promise<LeaseResult | undefined> {
  await calm()
  return Promise.race([response, Promise.resolve(undefined)])
}

async function sqlite(t: TestContext): Promise<{ open(): Promise<Store> }> {
  const folder = await temporaryFolder(t)
  const opened: Store[] = []
  t.after(() => Promise.all(opened.map((store) => store.close())))
  return {
    async open() {
      const file = { type: 'sqlite', path: path.join(folder, 'fence.db'), create: true } as const
      const { store } = await openStore(file, QUIET)
      opened.push(store)
      return store
    },
  }
}

const STORES: Record<string, (t: TestContext) => Promise<Store>> = {
  memory: () => Promise.resolve(embeddedMemory()),
  SQLite: async (t) => (await sqlite(t)).open(),
}

for (const [store, open] of Object.entries(STORES)) {
  describe(`leases over a store: ${store}`, () => {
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
        const lease = await service.acquire('/a', { ttlMs: 100 })
        tokens.push(formatToken(lease.token))
        if (round % 2 === 0) await service.leases.release(lease.id)
        else service.clock.advance(100)
        const acquiring = service.ask('/a')
        acquiring.abandon()
        await until(() => service.ended.length === 2 * (round + 1))
      }
      assert.deepEqual(tokens, ['1', '3', '5', '7'])
      assert.equal(service.ended.filter(({ why }) => why === 'abandoned').length, 4)
      const isKept = async () => (await allLeases(store)).length > 0
      await until(async () => !(await isKept()), 'nothing that is over is kept')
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

describe('leases over several runs', () => {
  test('every lease that lives has its whole time again; what was released or expired is gone', async (t) => {
    const { open } = await sqlite(t)
    const first = await started(await open())
    const [kept, renewed, released] = [
      await first.acquire('/kept', { ttlMs: 1_000 }),
      await first.acquire('/renewed', { ttlMs: 500 }),
      await first.acquire('/released', { ttlMs: 1_000 }),
    ]
    await first.acquire('/expired', { ttlMs: 100 })
    first.clock.advance(400)
    first.leases.renew(renewed.id)
    await first.leases.release(released.id)
    await first.stop(false)

    const second = await started(await open())
    assert.equal(second.leases.active, 2)
    assert.equal(second.leases.find('/released'), undefined)
    assert.equal(second.leases.find('/expired'), undefined)
    const found = second.leases.find('/kept')
    assert.deepEqual([found?.id, found?.token, found?.holder], [kept.id, kept.token, 'h'])
    assert.equal(found && second.leases.remainingMs(found), 1_000)
    const also = second.leases.find('/renewed')
    assert.equal(also && second.leases.remainingMs(also), 500)

    assert.ok(second.leases.renew(kept.id), 'its holder goes on')
    assert.equal((await second.ask('/renewed').response).is, 'held')
    second.clock.advance(999)
    assert.equal(second.leases.find('/renewed'), undefined, 'expired without any question')
    assert.ok(second.leases.find('/kept'))
    second.clock.advance(1)
    assert.equal(second.leases.find('/kept'), undefined)
    for (const scope of ['/kept', '/renewed', '/released', '/expired']) {
      const { token } = await second.acquire(scope)
      assert.equal(formatToken(token), '2')
    }
  })

  test('the age of the oldest lease survives a restart, and no clock that was set back makes it negative', async () => {
    const store = embeddedMemory()
    await (await started(store)).acquire('/a')
    for (const [agoMs, age] of [
      [60_000, 60],
      [-60_000, 0],
    ] as const) {
      const leases: Store['leases'] = async (...page) =>
        (await store.leases(...page)).map((row) => ({ ...row, grantedAt: Date.now() - agoMs }))
      const again = await started(withCalls(store, { leases }))
      assert.equal(Math.floor(again.leases.oldestMs / 1000), age)
      assert.equal(again.leases.find('/a')?.ttlMs, 1_000)
    }
  })

  test('a mark that rose while leases were off ends the lease below it, and counts for the next one', async (t) => {
    const { open } = await sqlite(t)
    const first = await started(await open())
    const { id, token } = await first.acquire('/a')
    assert.equal(formatToken(token), '1')
    await first.stop(true)

    const without = await started(await open())
    assert.equal((await without.replica.raise(raise('/a', 1000n as Token))).from, token)
    await without.stop(true)

    const second = await started(await open())
    assert.equal(second.leases.find('/a'), undefined)
    assert.equal(second.leases.renew(id), undefined)
    assert.equal(formatToken((await second.acquire('/a')).token), '1001')
  })

  test('two leases of one scope are never found: the last one granted counts', async (t) => {
    const { open } = await sqlite(t)
    const first = await started(await open())
    const lease = (id: string) => ({ id, holder: id, ttlMs: 1_000 })
    await first.replica.raise(raise('/a', lease('first')))
    await first.replica.raise(raise('/a', lease('second')))
    await first.stop(false)
    const service = await started(await open())
    assert.equal(service.leases.active, 1)
    assert.equal(service.leases.find('/a')?.id, 'second')
  })
})

/** A lease service over a disk that commits when the test says so. */
async function slow(limits = LIMITS) {
  const store = new MemoryStore()
  const link = linkTo(store)
  const service = await new Service(link, limits).start()
  /** Decides the commits that come next. */
  const decide = async (...fates: Fate[]) => {
    for (const fate of fates) {
      await calm()
      assert.equal(link.pending, 1, 'one commit is in flight')
      await link.decide(fate)
    }
    await calm()
  }
  /** Lets the disk work until nothing is to be done any more. */
  const work = async () => {
    await calm()
    while (link.pending > 0) {
      await link.decide('acknowledged')
      await calm()
    }
  }
  const granted = async (ttlMs = 1_000) => {
    const { response } = service.ask('/a', { ttlMs })
    await work()
    const given = await response
    assert.ok(given.is === 'granted')
    return given.lease
  }
  const tokens = async () => (await allLeases(store)).map(({ token }) => formatToken(token))
  return { service, decide, work, granted, tokens, markOf: () => store.markOf('/a') }
}

/** Lets everything happen that needs neither time nor the disk. */
async function calm(): Promise<void> {
  for (let i = 0; i < 100; i++) await Promise.resolve()
}

describe('a lease that is ended manually', () => {
  test('its holder is stale before anybody else gets the scope, and the first who waits gets it', async () => {
    const service = await started(embeddedMemory())
    const { token } = await service.acquire('/a', { ttlMs: 86_400_000 })
    const waiting = service.ask('/a', { holder: 'next', waitMs: 60_000 })
    const ended = await service.leases.override('/a', undefined, '{"by":"alice"}')
    assert.equal(ended?.lease?.token, token)
    assert.deepEqual(ended.granted, { token: token + 1n, from: token })
    assert.equal(tokenOf(await waiting.response), formatToken((token + 2n) as Token))
    const late = new Write('/a', token, 'r', false)
    assert.deepEqual(service.fence.decide(late), { verdict: 'stale', highest: token + 2n })
    assert.equal((await service.replica.leases(undefined, 9)).length, 1)
  })

  test('without a lease there is nothing to end, and a mark is only raised if it is named', async () => {
    const service = await started(embeddedMemory())
    assert.equal(await service.leases.override('/a', undefined, '{}'), undefined)
    const raised = await service.leases.override('/a', 7n as Token, '{}')
    assert.deepEqual(raised, { granted: { token: 7n, from: undefined }, lease: undefined })
    assert.equal((await service.acquire('/a')).token, 8n)
  })

  test('a mark never falls, and the lease above it goes on', async () => {
    const service = await started(embeddedMemory())
    await service.leases.override('/a', 7n as Token, '{}')
    const { id } = await service.acquire('/a')
    const raised = await service.leases.override('/a', 3n as Token, '{}')
    assert.deepEqual(raised, { granted: { token: 8n, from: 8n }, lease: undefined })
    assert.ok(service.leases.renew(id))
  })

  test('a request that is being granted still counts as pending', async () => {
    const { service, work } = await slow()
    const { response } = service.ask('/a', { holder: 'first' })
    service.ask('/a', { holder: 'second', waitMs: 60_000 })
    const asking = () => service.leases.asking('/a').map(({ holder }) => holder)
    assert.deepEqual(asking(), ['first', 'second'])
    assert.deepEqual([...service.leases.wantedScopes()], ['/a'])
    await work()
    await response
    assert.deepEqual(asking(), ['second'])
  })
})

describe('leases while older writes are in flight', () => {
  /** The old holder's write is in flight, and `ask` has got the next token. */
  async function contested(fence: typeof FENCE, waitMs: number) {
    const service = await new Service(embeddedMemory(), LIMITS, new ManualClock(), fence).start()
    const { id, token } = await service.acquire('/a')
    const old = new Write('/a', token, 'r', false)
    assert.deepEqual(service.fence.decide(old), { verdict: 'admitted' })
    await service.leases.release(id)
    const { response } = service.ask('/a', { waitMs })
    assert.equal(await soon(response), undefined)
    return { service, old, response }
  }

  test('after an unknown outcome a lease waits until that has settled', async () => {
    const { service, old, response } = await contested(FENCE, 0)
    service.barrier.end(old, FENCE.settleMs)
    service.clock.advance(49)
    assert.equal(await soon(response), undefined)
    service.clock.advance(1)
    assert.equal(tokenOf(await response), '2')
    assert.equal(service.granted[1]?.clearedMs, 50)
    assert.equal(service.leases.oldestMs, 0, 'its time begins with the response')
    assert.ok(service.barrier.idle)
  })

  test('a lease outlasts a barrier that allows only a shorter wait, or none', async () => {
    for (const limits of [
      { takeoverTimeoutMs: 0 },
      { takeoverTimeoutMs: 5_000 },
      { maxWaiting: 0 },
    ]) {
      const { service, old, response } = await contested({ ...FENCE, ...limits }, 120_000)
      for (let i = 0; i < 600; i++) {
        service.clock.advance(100)
        assert.equal(await soon(response), undefined)
      }
      service.barrier.end(old, 0)
      // It may wait at the barrier, or for its next try.
      for (let i = 0; i < 2; i++) {
        service.clock.advance(100)
        await calm()
      }
      assert.equal(tokenOf(await response), '2', JSON.stringify(limits))
      assert.ok(service.barrier.idle)
    }
  })

  test('a lease that was refused leaves nothing at the barrier', async () => {
    const { service, old, response } = await contested(FENCE, 0)
    service.clock.advance(60_000)
    assert.deepEqual(await response, { is: 'busy' })
    assert.equal(service.barrier.state('/a').waits.length, 0)
    service.barrier.end(old, 0)
    assert.ok(service.barrier.idle)
    assert.equal(formatToken((await service.acquire('/a')).token), '3')
  })
})

describe('leases while the disk is slow or fails', () => {
  test('nobody hears of a grant before it is on disk', async () => {
    const { service, work } = await slow()
    const { response } = service.ask('/a')
    assert.equal(await soon(response), undefined)
    assert.equal(service.leases.find('/a'), undefined)
    assert.equal(service.leases.active, 0)
    await work()
    assert.equal(tokenOf(await response), '1')
  })

  test('a grant costs one commit', async () => {
    const { service, decide } = await slow()
    const { response } = service.ask('/a')
    await decide('acknowledged')
    assert.deepEqual(tokenOf((await soon(response)) ?? { is: 'busy' }), '1')
  })

  test('a grant that fails is told, changes nothing, and the next one goes on', async () => {
    const { service, decide, work } = await slow()
    const first = service.ask('/a')
    const second = service.ask('/a', { waitMs: 500 })
    await decide('failed', 'failed')
    assert.deepEqual(await soon(first.response), { is: 'unavailable' })
    assert.equal(service.granted.length, 0)
    await work()
    assert.equal(tokenOf(await second.response), '1')
  })

  test('a grant whose commit was lost is asked for again, and its token is not skipped', async () => {
    const { service, decide, work } = await slow()
    const { response } = service.ask('/a')
    await decide('lost')
    assert.equal(await soon(response), undefined)
    await work()
    assert.equal(tokenOf(await response), '1')
  })

  test('a grant that takes too long is told, and ended when it comes after all', async () => {
    const { service, work, tokens } = await slow({
      ...LIMITS,
      takeoverTimeoutMs: 100,
      commitTimeoutMs: 100,
    })
    const first = service.ask('/a')
    service.clock.advance(100)
    assert.deepEqual(await soon(first.response), { is: 'unavailable' })
    const second = service.ask('/a', { waitMs: 500 })
    await work()
    assert.deepEqual(
      service.ended.map(({ why }) => why),
      ['abandoned'],
    )
    assert.equal(tokenOf(await second.response), '2')
    assert.deepEqual(await tokens(), ['2'])
  })

  test('a lease is over for its holder only when the disk says so; a failure leaves it as it was', async () => {
    const { service, decide, work, granted, markOf } = await slow()
    const { id, token } = await granted()
    const waiting = service.ask('/a', { waitMs: 10_000 })

    const failing = assert.rejects(service.leases.release(id), StoreError)
    assert.ok(service.leases.find('/a'), 'held while its end is on its way')
    await decide('failed', 'failed')
    await failing
    assert.ok(service.leases.renew(id), 'nothing was lost')

    let released: boolean | undefined
    const releasing = service.leases.release(id).then((was) => (released = was))
    assert.equal(await soon(waiting.response), undefined)
    assert.equal(released, undefined)
    assert.equal(markOf(), token, 'the next grant waits for the release')
    await work()
    assert.equal(await releasing, true)
    assert.equal(tokenOf(await waiting.response), '2')
  })

  test('two releases at once: one ends the lease, the other finds it ended', async () => {
    const { service, work, granted } = await slow()
    const { id } = await granted()
    const both = [1, 2].map(() => service.leases.release(id))
    await work()
    assert.deepEqual(await Promise.all(both), [true, false])
    assert.equal(service.ended.length, 1)
  })

  test('a release whose lease expires meanwhile does not end the next one', async () => {
    const { service, work, granted, tokens } = await slow()
    const { id } = await granted(100)
    const releasing = service.leases.release(id)
    const next = service.ask('/a', { waitMs: 500 })
    await calm()
    service.clock.advance(100)
    await work()
    assert.equal(await releasing, false)
    assert.equal(tokenOf(await next.response), '2')
    assert.equal(service.leases.find('/a')?.token, 2n)
    assert.deepEqual(await tokens(), ['2'])
  })

  test('an expiry that cannot be written is expired all the same', async () => {
    const { service, decide, work, granted } = await slow()
    await granted(100)
    service.clock.advance(100)
    await decide('failed', 'failed')
    const second = service.ask('/a')
    await work()
    assert.equal(tokenOf(await second.response), '2')
  })

  test('a client that disconnects during the commit leaves nothing behind', async () => {
    const { service, decide, work, tokens } = await slow()
    const first = service.ask('/a')
    const second = service.ask('/a', { waitMs: 500 })
    first.abandon()
    first.abandon()
    await decide('acknowledged')
    assert.equal(await soon(second.response), undefined)
    await work()
    assert.equal(tokenOf(await second.response), '2')
    assert.deepEqual(
      service.ended.map(({ why }) => why),
      ['abandoned'],
    )
    assert.deepEqual(await tokens(), ['2'])
    assert.equal(await soon(first.response), undefined)
  })

  test('a replay takes over the commit that its first attempt has left', async () => {
    const { service, work } = await slow()
    service.retry().abandon()
    const replay = service.retry()
    await work()
    assert.equal(tokenOf(await replay.response), '1')
    assert.deepEqual(service.ended, [])
  })

  test('replays share one place in the queue, until the last of them leaves', async () => {
    const { service, work, granted } = await slow()
    await granted(100)
    const first = service.retry(500)
    service.ask('/a', { waitMs: 500 })
    const replays = [service.retry(500), service.retry(500)]
    first.abandon()
    service.clock.advance(100)
    await work()
    for (const { response } of replays) assert.equal(tokenOf(await response), '2')
  })

  test('a lease outlasts the wait of its replay, and a replay that leaves does not end it', async () => {
    const { service, work } = await slow()
    service.retry()
    await work()
    service.retry().abandon()
    const replay = service.retry()
    service.clock.advance(5_000)
    await work()
    const response = await replay.response
    assert.ok(response.is === 'granted')
    assert.equal(service.leases.remainingMs(response.lease), 1_000)
    assert.deepEqual(service.ended, [])
    service.clock.advance(1_000)
    assert.equal(service.ended.length, 1)
  })

  test('a replay waits while writes may be in flight under another name, until its deadline', async () => {
    const { service, work } = await slow()
    service.retry()
    await work()
    service.isNamed = false
    const refused = service.retry()
    await work()
    service.clock.advance(LIMITS.takeoverTimeoutMs)
    assert.equal((await refused.response).is, 'busy')
  })

  test('a grant waits for a rename that begins during its commit', async () => {
    const { service, work } = await slow()
    const { response } = service.ask('/a')
    service.isNamed = false
    await work()
    assert.equal(await soon(response), undefined)
    service.isNamed = true
    service.clock.advance(100)
    await work()
    assert.equal(tokenOf(await response), '1')
  })

  test('a new TTL counts only when it is stored, and does not revive a released lease', async () => {
    const { service, decide, work, granted, tokens } = await slow()
    const { id } = await granted(100)
    const failing = assert.rejects(service.leases.renewFor(id, 5_000), StoreError)
    await decide('failed', 'failed')
    await failing
    assert.equal(service.leases.renew(id)?.lease.ttlMs, 100)

    const releasing = service.leases.release(id)
    await calm()
    const renewing = service.leases.renewFor(id, 5_000)
    await work()
    assert.deepEqual([await releasing, await renewing], [true, undefined])
    assert.deepEqual(await tokens(), [])
  })

  test('a stop refuses those who wait and those who come, lets a grant in flight end, and keeps every lease', async () => {
    const { service, work, granted, tokens } = await slow()
    await granted()
    const waiting = service.ask('/a', { waitMs: 500 })
    const granting = service.ask('/b')
    service.leases.stop()
    assert.deepEqual(await soon(waiting.response), { is: 'unavailable' })
    assert.deepEqual(await soon(service.ask('/c').response), { is: 'unavailable' })
    await work()
    assert.equal(tokenOf(await granting.response), '1')
    service.clock.advance(1_000_000)
    assert.deepEqual(service.ended, [], 'no time is watched any longer')
    await work()
    assert.deepEqual(await tokens(), ['1', '1'])
  })
})

/** A clock that moves on with each reading, as the real one does. */
class RunningClock extends ManualClock {
  #reads = 0
  #perRead = 0
  #skipped = 0

  override now(): number {
    return super.now() + this.#skipped + this.#perRead * this.#reads++
  }

  /** Lets time pass without any timer firing. */
  skip(ms: number): void {
    this.#skipped += ms
  }

  run(msPerLook: number): void {
    this.#perRead = msPerLook
    this.#reads = 0
  }
}

test('a lease whose time runs out in the middle of a renewal or a release is either over or not', async () => {
  for (const perRead of [1, 2, 3, 5, 10]) {
    for (let left = 0; left <= 12; left++) {
      for (const act of ['renew', 'release'] as const) {
        const clock = new RunningClock()
        const service = await new Service(embeddedMemory(), LIMITS, clock).start()
        const { id } = await service.acquire('/a', { ttlMs: 100 })
        clock.skip(100 - left)
        clock.run(perRead)
        if (act === 'renew') service.leases.renew(id)
        else await service.leases.release(id)
        clock.run(0)
        assert.ok(service.leases.active <= 1)
      }
    }
  }
})
