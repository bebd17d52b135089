import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { Token } from '../../../src/model/token.ts'
import { parsePresented, Seals } from '../../../src/core/fence/seal.ts'
import { Write } from '../../../src/core/fence/write.ts'
import type { Claim, Claims } from '../../../src/core/proxy/claims.ts'
import type { FencePlan } from '../../../src/core/proxy/plan.ts'
import type { Clients } from '../../../src/http/client.ts'
import type { Request } from '../../../src/core/proxy/request.ts'
import { createParts, verifyThen } from '../../../src/core/proxy/verify.ts'
import type { Rules } from '../../../src/core/routing/rules.ts'
import { StoreError } from '../../../src/core/store/store.ts'
import { ManualClock } from '../../support/simulation/world.ts'
import { MemoryStore } from '../../support/stores/memory.ts'

const ONE = 1n as Token

type Verifier = Parameters<typeof verifyThen>[0]

async function start() {
  const store = new MemoryStore()
  const seals = new Seals(store, new ManualClock(), 1_000)
  const seal = await seals.sealer()

  /** Yields `compared` if the tokens have reached the fence. They are listed by scope. */
  async function verify(tokens: Record<string, string>, overrides: Partial<Verifier> = {}) {
    const claims = Object.entries(tokens).map(([scope, text]) => ({
      scope,
      route: 'route',
      ...parsePresented(text),
    })) as [Claim, ...Claim[]]
    const parts = claims.map(({ scope, token }) => new Write(scope, token, 'route', false))
    const verifier = { seals, markOf: () => undefined, mayContinue: undefined, ...overrides }
    let isCompared = false
    const rejected = await verifyThen(verifier, claims, parts as [Write], () => {
      isCompared = true
      return undefined
    })
    assert.equal(isCompared, rejected === undefined)
    return rejected === undefined
      ? 'compared'
      : `${rejected.write.scope} ${rejected.reason.verdict}`
  }

  return { store, seals, verify, a: seal('a', ONE), b: seal('b', ONE) }
}

test('no mark is compared unless every token has the seal of its own scope', async () => {
  const { verify, a, b } = await start()
  assert.equal(await verify({ a, b }), 'compared')
  assert.equal(await verify({ a, b: a }), 'b unissued')
  assert.equal(await verify({ a: b, b }), 'a unissued')
  assert.equal(await verify({ a, b: b.replace('1~', '2~') }), 'b unissued')
  assert.equal(await verify({ a, b: '1' }), 'b unissued')
})

test('tokens are verified too while the key has to be read first', async () => {
  const { seals, verify, a, b } = await start()
  seals.forgetKey()
  assert.equal(await verify({ a, b: a }), 'b unissued')
  seals.forgetKey()
  assert.equal(await verify({ a, b }), 'compared')
})

test('no mark is compared while the key cannot be read', async () => {
  const { store, seals, verify, a } = await start()
  seals.forgetKey()
  store.sealingKey = () => Promise.reject(new StoreError('the store is down'))
  assert.equal(await verify({ a }), 'a unavailable')
})

test('a write spends its token exactly if its routes have repeat: once', () => {
  const claims: Claims = [{ scope: 'a', token: ONE, route: 'route', seal: undefined }]
  const unused: object = {}
  const isOnce = (repeat: Rules['repeat']) =>
    createParts({ claims, rules: { repeat } } as FencePlan, unused as Clients, unused as Request)[0]
      .once
  assert.deepEqual([isOnce('once'), isOnce('many')], [true, false])
})

test('without leases, there is no seal to verify', async () => {
  const { verify } = await start()
  assert.equal(await verify({ a: '1' }, { seals: undefined }), 'compared')
})

test('a wrong seal is refused while the mark for its report is read', async () => {
  const { verify, a } = await start()
  assert.equal(await verify({ b: a }, { markOf: () => Promise.resolve(ONE) }), 'b unissued')
})

test('a replica without a session does not call a token unissued, because its key may be outdated', async () => {
  const { verify, a } = await start()
  assert.equal(await verify({ b: a }, { mayContinue: () => false }), 'b unavailable')
  assert.equal(await verify({ b: a }, { mayContinue: () => true }), 'b unissued')
})

test('a bare number is unissued even without a session, because that takes no key', async () => {
  const { verify } = await start()
  assert.equal(await verify({ a: '1' }, { mayContinue: () => false }), 'a unissued')
})
