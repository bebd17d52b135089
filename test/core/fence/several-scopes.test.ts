/** `Admission` and `OpenWrites` on a real fence, without HTTP. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { SettleRule } from '../../../src/model/settle.ts'
import type { Token } from '../../../src/model/token.ts'
import { Admission, observe, type AdmissionRules } from '../../../src/core/fence/admission.ts'
import { OpenWrites } from '../../../src/core/fence/open-writes.ts'
import { Write } from '../../../src/core/fence/write.ts'
import { SETTINGS, World } from '../../support/simulation/world.ts'
import { watch } from '../../support/watch.ts'

type Tokens = Record<string, number>

function settleFor(afterEndMs: number): SettleRule {
  return { isConfigured: true, statuses: [504], finalStatuses: [], afterEndMs, afterSendMs: 0 }
}

function createParts(tokens: Tokens) {
  const parts = Object.entries(tokens).map(
    ([scope, token]) => new Write(scope, BigInt(token) as Token, 'route', false),
  )
  return parts as [Write, ...Write[]]
}

async function start({ leases = false } = {}) {
  const world = new World({ responses: true, leases })
  await world.pass(0)
  const { fence, barrier } = world.node(0)

  function create(tokens: Tokens, terms: Partial<AdmissionRules> = {}) {
    const usual = { routes: ['route'], settle: settleFor(10), currentSettle: () => undefined }
    return new Admission(fence, barrier, createParts(tokens), { ...usual, ...terms })
  }

  async function decide(admission: Admission) {
    const decided = admission.decide()
    await world.pass(0)
    const rejected = await decided
    return rejected && `${rejected.write.scope} ${rejected.reason.verdict}`
  }

  async function arrive(tokens: Tokens) {
    const admission = create(tokens)
    assert.equal(await decide(admission), undefined)
    return { admission, turn: watch(admission.turn()) }
  }

  /** `calls` lists what the barrier has asked of the exchange. */
  async function send(tokens: Tokens) {
    const { admission, turn } = await arrive(tokens)
    assert.equal(await turn(), 'go')
    const calls: string[] = []
    admission.send({ overtake: () => calls.push('overtake'), abort: () => calls.push('abort') }, 0)
    return { admission, calls, end: (settleMs = 0) => admission.end(settleMs) }
  }

  return { world, fence, barrier, create, decide, arrive, send }
}

test('one stale token refuses the request, which then holds none of its scopes', async () => {
  const { barrier, create, decide, send } = await start()
  const owner = await send({ b: 2 })
  owner.end()
  const admission = create({ a: 1, b: 1, c: 1 })
  assert.equal(await decide(admission), 'b stale')
  assert.deepEqual([admission.isOvertaken, barrier.idle], [true, true])
})

test('a request in one scope is refused whether the store or the cache says that it is stale', async () => {
  const { create, decide } = await start()
  const [stale, newer] = [create({ a: 1 }), create({ a: 2 })]
  assert.deepEqual(await Promise.all([decide(newer), decide(stale)]), [undefined, 'a stale'])
  assert.equal(await decide(create({ a: 1 })), 'a stale')
})

test('a stale token is named before one that was never issued', async () => {
  const { world, create, decide } = await start({ leases: true })
  for (let i = 0; i < 2; i++) {
    world.grant('b')
    await world.pass(0)
  }
  assert.equal(await decide(create({ a: 9, b: 1 })), 'b stale')
  assert.equal(await decide(create({ b: 1, a: 9 })), 'b stale')
})

test("an owner's request needs neither the store nor a wait, in one scope or several", async () => {
  const { create, send } = await start()
  await send({ a: 1, b: 1 })
  for (const admission of [create({ a: 1 }), create({ a: 1, b: 1 })]) {
    assert.deepEqual([admission.decide(), admission.turn()], [undefined, 'go'])
    assert.equal(admission.isOvertaken, false)
  }
})

test('a request waits for the older writes of every scope', async () => {
  const { arrive, send } = await start()
  const [a, b] = [await send({ a: 1 }), await send({ b: 1 })]
  const { turn } = await arrive({ a: 2, b: 2 })
  a.end()
  assert.equal(await turn(), 'pending')
  b.end()
  assert.equal(await turn(), 'go')
})

test('a waiting request blocks no newer owner in its free scope, and is then stale', async () => {
  const { barrier, arrive, send } = await start()
  await send({ a: 1 })
  const { turn } = await arrive({ a: 2, b: 2, c: 2 })
  await send({ b: 3 })
  assert.deepEqual([await turn(), barrier.has('c')], ['stale', false])
})

test('a takeover in any scope reaches the exchange once, and waits for it in each', async () => {
  const { arrive, send } = await start()
  const { admission, calls, end } = await send({ a: 1, b: 1 })
  const inB = await arrive({ b: 2 })
  assert.deepEqual([calls, admission.isOvertaken], [['overtake'], true])
  const inA = await arrive({ a: 2 })
  assert.deepEqual(
    [calls, await inA.turn(), await inB.turn()],
    [['overtake'], 'pending', 'pending'],
  )
  end()
  assert.deepEqual([await inA.turn(), await inB.turn()], ['go', 'go'])
})

test('a request settles in all of its scopes', async () => {
  const { world, arrive, send } = await start()
  const older = await send({ a: 1, b: 1 })
  older.end(50)
  const [inA, inB] = [await arrive({ a: 2 }), await arrive({ b: 2 })]
  await world.pass(49)
  assert.deepEqual([await inA.turn(), await inB.turn()], ['pending', 'pending'])
  await world.pass(1)
  assert.deepEqual([await inA.turn(), await inB.turn()], ['go', 'go'])
})

for (const result of ['busy', 'abandoned', 'unavailable'] as const) {
  test(`a request whose wait ends as ${result} holds none of its scopes`, async () => {
    const { world, barrier, arrive, send } = await start()
    await send({ a: 1 })
    const { admission, turn } = await arrive({ a: 2, b: 2 })
    await world.pass(SETTINGS.takeoverTimeoutMs - 1)
    assert.equal(await turn(), 'pending')
    if (result === 'busy') await world.pass(1)
    else if (result === 'abandoned') admission.abandon()
    else barrier.abortAll()
    assert.deepEqual([await turn(), barrier.has('b')], [result, false])
  })
}

test('a request can be aborted while it is being sent, and not before or after', async () => {
  const { create, send } = await start()
  create({ a: 1 }).abort()
  for (const tokens of [{ a: 1 }, { a: 1, b: 1 }] as Tokens[]) {
    const { admission, calls, end } = await send(tokens)
    admission.abort()
    end()
    admission.abort()
    assert.deepEqual(calls, ['abort'])
  }
})

test('an observed request raises its marks, and blocks nobody', async () => {
  const { world, fence, barrier } = await start()
  const observed = observe(fence, createParts({ a: 2, b: 2 }))
  await world.pass(0)
  assert.deepEqual([await observed, barrier.idle], [undefined, true])
  const observing = observe(fence, createParts({ a: 2, b: 1 }))
  await world.pass(0)
  const stale = await observing
  assert.deepEqual(stale !== 'skipped' && stale?.reason, { verdict: 'stale', highest: 2n })
})

test('a reload can lengthen the settle time of an open write, but not shorten it', async () => {
  const { world, create } = await start()
  const open = new OpenWrites(world.clock)
  let current: SettleRule | undefined
  const admission = create({ a: 1 }, { currentSettle: () => current })
  open.add(admission)
  for (const [rule, owedMs] of [
    [undefined, 10],
    [settleFor(30), 30],
    [settleFor(20), 30],
  ] as const) {
    current = rule
    open.extendSettleRules()
    assert.deepEqual([admission.settle.afterEndMs, open.owedMs], [owedMs, owedMs])
  }
})

test('each route of an ended write settles for the longest time, not the last', async () => {
  const { world, create } = await start()
  const open = new OpenWrites(world.clock)
  for (const [routes, settleMs] of [
    [['from', 'to'], 50],
    [['to', 'other'], 20],
    [['ended'], 0],
  ] as const) {
    const admission = create({ a: 1 }, { routes })
    open.add(admission)
    open.end(admission, settleMs)
  }
  world.clock.advance(5)
  const settling = (...routes: string[]) => open.settlingMs(routes)
  assert.deepEqual([settling('to'), settling('other'), settling('ended')], [45, 15, 0])
  assert.deepEqual([settling('from', 'other'), open.owedMs], [45, 45])
  world.clock.advance(100)
  assert.equal(open.owedMs, 0)
})

test('an open write is found by any of its routes, until it ends', async () => {
  const { world, create } = await start()
  const open = new OpenWrites(world.clock)
  const [move, other] = [create({ a: 1 }, { routes: ['from', 'to'] }), create({ b: 1 })]
  open.add(move)
  open.add(other)
  assert.deepEqual(open.on(['to', 'unused']), [move])
  const waits = [watch(open.whenEnded(move)), watch(open.whenEnded(move))]
  const states = () => Promise.all(waits.map((wait) => wait()))
  open.end(other, 0)
  assert.deepEqual(await states(), ['pending', 'pending'])
  open.end(move, 0)
  assert.deepEqual([await states(), open.on(['to'])], [[undefined, undefined], []])
})
