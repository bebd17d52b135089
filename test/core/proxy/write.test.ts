/**
 * The order of the steps in `handleWrite`. The fence and the barrier are real. The client, the upstream and the report
 * are fakes, so that a test can act between two steps that no socket can separate.
 */
import assert from 'node:assert/strict'
import { EventEmitter } from 'node:events'
import { test } from 'node:test'
import type { ExchangeFacts } from '../../../src/model/outcome.ts'
import type { Token } from '../../../src/model/token.ts'
import { OpenWrites } from '../../../src/core/fence/open-writes.ts'
import type { WriteDependencies } from '../../../src/core/proxy/dependencies.ts'
import type { FencePlan } from '../../../src/core/proxy/plan.ts'
import type { Request } from '../../../src/core/proxy/request.ts'
import type { ProxySettings } from '../../../src/core/proxy/settings.ts'
import { handleWrite } from '../../../src/core/proxy/write.ts'
import { World } from '../../support/simulation/world.ts'
import { watch } from '../../support/watch.ts'

const SCOPE = '/jobs/17'
const ROUTES = ['source', 'destination']
const RESPONDED: ExchangeFacts = { sent: 'all', status: 200, endedBy: 'upstream' }

const settleFor = (afterEndMs: number) => ({
  isConfigured: true,
  statuses: [504],
  finalStatuses: [],
  afterEndMs,
  afterSendMs: 0,
})

const ignore = () => undefined

async function start(overrides: object = {}) {
  const world = new World({ responses: true })
  await world.pass(0)
  const { fence, barrier } = world.node(0)
  const openWrites = new OpenWrites(world.clock)
  /** The exchanges that have begun. Call one to end it. */
  const sent: ((facts: ExchangeFacts) => void)[] = []
  const upstream = {
    send() {
      const ended = new Promise((resolve) => sent.push(resolve))
      return { ended, overtake: ignore, abort: ignore }
    },
  }
  const settings = {
    config: { token: { max: 100n } },
    routes: { checkLooseNames: ignore },
    upstream,
  }
  const events = {
    waiting: () => ignore,
    inFlight: ignore,
    exchanged: ignore,
  }
  const deps: object = {
    fence,
    barrier,
    openWrites,
    events,
    clients: { of: () => ({}) },
    holds: { of: () => undefined },
    ...overrides,
  }

  async function write(token: number) {
    const res = new EventEmitter()
    const request: object = {
      req: { socket: new EventEmitter() },
      res,
      target: SCOPE,
      framing: { kind: 'none' },
    }
    const plan: object = {
      claims: [{ scope: SCOPE, token: BigInt(token), route: 'source' }],
      rules: { settle: settleFor(50) },
      route: { label: 'source' },
      labels: ROUTES,
    }
    const ending = handleWrite(
      deps as WriteDependencies,
      settings as object as ProxySettings,
      request as Request,
      plan as FencePlan,
    )
    const result = watch(
      ending.then(
        (event) => (event === 'replan' ? event : `${event.kind}: ${event.result}`),
        (error: unknown) => (error as Error).message,
      ),
    )
    await world.pass(0)
    return { result, disconnect: () => res.emit('close') }
  }

  const hasMark = () => world.store.markOf(SCOPE) !== undefined
  return { world, barrier, openWrites, upstream, sent, write, hasMark }
}

test('a token that the client may not send raises no mark', async () => {
  const { write, hasMark } = await start()
  const { result } = await write(101)
  assert.deepEqual([await result(), hasMark()], ['refused: malformed', false])
})

test('a write whose hold cannot end is refused at once, and raises no mark', async () => {
  const { write, hasMark } = await start({ holds: { of: () => ({ refusal: 'unavailable' }) } })
  const { result } = await write(1)
  assert.deepEqual([await result(), hasMark()], ['refused: unavailable', false])
})

for (const refusal of ['busy', 'unavailable']) {
  test(`a held write is planned again, refused as ${refusal} or dropped, but not sent`, async () => {
    const releases: ((isReleased: boolean) => void)[] = []
    const whenReleased = () => new Promise<boolean>((resolve) => releases.push(resolve))
    const { write, hasMark } = await start({ holds: { of: () => ({ refusal, whenReleased }) } })
    const [released, timedOut, gone] = [await write(1), await write(1), await write(1)]
    gone.disconnect()
    for (const [i, isReleased] of [true, false, true].entries()) releases[i]?.(isReleased)
    const results = [await released.result(), await timedOut.result(), await gone.result()]
    assert.deepEqual(results, ['replan', `refused: ${refusal}`, 'disconnected: left'])
    assert.equal(hasMark(), false)
  })
}

test('a write that is overtaken just after its turn is not sent, and does not settle', async () => {
  const { barrier, write, sent } = await start()
  const older = await write(1)
  const waiting = await write(2)
  const end = barrier.end.bind(barrier)
  barrier.end = (...args) => {
    end(...args)
    barrier.overtake(SCOPE, 3n as Token)
  }
  sent[0]?.(RESPONDED)
  assert.equal(await waiting.result(), 'fenced: superseded')
  assert.deepEqual([sent.length, barrier.idle], [1, true])
  assert.equal(await older.result(), 'fenced: accepted')
})

test('if the transport throws, the write settles, and then blocks nobody', async () => {
  const { world, barrier, openWrites, upstream, write } = await start()
  upstream.send = () => assert.fail('broken')
  const { result } = await write(1)
  assert.equal(await result(), 'broken')
  assert.deepEqual([barrier.settlingMs, openWrites.settlingMs(ROUTES)], [50, 50])
  await world.pass(50)
  assert.deepEqual([barrier.idle, openWrites.on(ROUTES)], [true, []])
})

test('a write in flight follows a longer settle time, and keeps it if its route is removed', async () => {
  let plan: object = { rules: { settle: settleFor(80) } }
  const currentSettings = () => ({ planner: { plan: () => plan } })
  const { barrier, openWrites, write, sent } = await start({ currentSettings })
  const { result } = await write(1)
  openWrites.extendSettleRules()
  plan = { rules: undefined }
  openWrites.extendSettleRules()
  sent[0]?.({ ...RESPONDED, status: 504 })
  assert.deepEqual([await result(), barrier.settlingMs], ['fenced: accepted', 80])
})
