import assert from 'node:assert/strict'
import { test } from 'node:test'
import fc from 'fast-check'
import { Fence, type Decision, type Granted } from '../../src/fence/fence.ts'
import type { Barrier } from '../../src/fence/barrier.ts'
import type { Write } from '../../src/fence/write.ts'
import type { Store, LeaseTerms } from '../../src/store/store.ts'
import type { Token } from '../../src/base/token.ts'
import { withCalls } from '../support/store.ts'
import { play, search, searchAll, searchBroken, type Broken, type Step } from './steps.ts'
import { forgettingOlder } from './torture/broken/stores.ts'
import { WithoutBarrier, WithoutSettling } from './torture/broken/variants.ts'
import { World, type Parts } from './world.ts'

/**
 * Grants in the model of the barrier. Grants, commits, failures, ends, crashes and writes (of the old
 * owner, of the new one, or with an invented token) come in every order. The world checks that no
 * write of a newer token begins before those of older ones have ended, and that each token is issued
 * once, and only when it is durable. fence.model.test.ts says why this is a model of the real code.
 */

const SCOPES = ['/a', '/b', '/c']

const fate = fc.constantFrom('acknowledged' as const, 'acknowledged' as const, 'acknowledged' as const, 'failed' as const) // prettier-ignore
const step: fc.Arbitrary<Step> = fc.oneof(
  { weight: 4, arbitrary: fc.record({ do: fc.constant('grant' as const), scope: fc.constantFrom('/a', '/b', '/a') }) },
  { weight: 6, arbitrary: fc.record({ do: fc.constant('arrive' as const), scope: fc.constantFrom(...SCOPES, '/a', '/a'), token: fc.bigInt(0n, 4n), once: fc.boolean() }) },
  { weight: 6, arbitrary: fc.record({ do: fc.constant('commit' as const), fate }) },
  { weight: 3, arbitrary: fc.record({ do: fc.constant('end' as const), index: fc.nat(3), unknown: fc.boolean() }) },
  { weight: 1, arbitrary: fc.record({ do: fc.constant('leave' as const), index: fc.nat(5) }) },
  { weight: 2, arbitrary: fc.record({ do: fc.constant('advance' as const), ms: fc.constantFrom(1, 25, 50, 101) }) },
  { weight: 2, arbitrary: fc.record({ do: fc.constant('crash' as const), arrives: fc.boolean() }) },
  { weight: 1, arbitrary: fc.record({ do: fc.constant('restart' as const) }) },
) // prettier-ignore

const overrides: fc.Arbitrary<Step> = fc.record({ do: fc.constant('raise' as const), scope: fc.constantFrom(...SCOPES), token: fc.bigInt(0n, 5n) }) // prettier-ignore

/** The scope has an owner, whose token is 1. */
const OWNED: readonly Step[] = [
  { do: 'grant', scope: '/a' },
  { do: 'commit', fate: 'acknowledged' },
]

/** The steps that can interact in such a scope. */
const SMALL: readonly Step[] = [
  { do: 'grant', scope: '/a' },
  { do: 'arrive', scope: '/a', token: 1n },
  { do: 'arrive', scope: '/a', token: 2n },
  { do: 'commit', fate: 'acknowledged' },
  { do: 'commit', fate: 'failed' },
  { do: 'end', index: 0, unknown: false },
  { do: 'end', index: 0, unknown: true },
  { do: 'advance', ms: 50 },
  { do: 'crash', arrives: false },
  { do: 'crash', arrives: true },
]

const LEASES: Parts = { leases: true }

/** Lets writes of the owner pass while the grant to the next one is on its way to the disk. */
class WithoutWaiting extends Fence {
  readonly #barrier: Barrier
  readonly #owners = new Map<string, Token>()
  readonly #granting = new Set<string>()

  constructor(...parts: ConstructorParameters<typeof Fence>) {
    super(...parts)
    this.#barrier = parts[1]
  }

  override async grant(scope: string, lease: LeaseTerms, by: string): Promise<Granted> {
    this.#granting.add(scope)
    try {
      const granted = await super.grant(scope, lease, by)
      this.#owners.set(scope, granted.token)
      return granted
    } finally {
      this.#granting.delete(scope)
    }
  }

  override decide(write: Write): Decision | Promise<Decision> {
    const { scope, token } = write
    const passes = this.#granting.has(scope) && this.#owners.get(scope) === token
    if (!passes) return super.decide(write)
    return this.#barrier.enter(write) ? { verdict: 'admitted' } : { verdict: 'busy' }
  }
}

/** Confirms a grant before it is on disk. */
function grantingEarly(store: Store): Store {
  let last = 0n
  return withCalls(store, {
    commit(commit) {
      const done = store.commit(commit)
      if (!commit.raises.some(({ to }) => typeof to !== 'bigint')) return done
      done.catch(() => undefined)
      const mark = ++last as Token
      const raised = commit.raises.map(() => ({ mark, from: undefined, older: false, spent: false })) // prettier-ignore
      return Promise.resolve({ raised, wanted: [], sessions: [], leader: commit.session })
    },
  })
}

const WITHOUT_WAITING: Broken = {
  ...LEASES,
  seed: 9,
  fence: (...parts) => new WithoutWaiting(...parts),
}

const BROKEN: Record<string, Broken> = {
  'writes of the owner that do not wait for a grant under way': WITHOUT_WAITING,
  'grants told before they are on disk': { seed: 1, store: grantingEarly },
  'overlapping grants forgotten by a crash': { seed: 17, store: forgettingOlder },
  'the barrier off': {
    seed: 2,
    barrier: (settings, clock) => new WithoutBarrier(settings, clock),
  },
  'settling off': {
    seed: 15,
    barrier: (settings, clock) => new WithoutSettling(settings, clock),
  },
}

/** What each search found. All run before the first test (see steps.ts). */
const sound: Record<string, string | undefined> = {
  'no history of up to 5 steps of an owner, a grant and its owner violates the guarantee':
    await searchAll(SMALL, '/a', LEASES, 5, OWNED),
  'no history of grants, writes, commits, ends, leavings, crashes and restarts violates the guarantee':
    await search(step, SCOPES, LEASES, { numRuns: 2_000 }),
  'no history with marks that are raised manually violates the guarantee': await search(
    fc.oneof({ weight: 6, arbitrary: step }, { weight: 1, arbitrary: overrides }),
    SCOPES,
    LEASES,
    { numRuns: 2_000 },
  ),
}
const broken: Record<string, string | undefined> = {}
for (const [name, parts] of Object.entries(BROKEN)) {
  broken[name] = await searchBroken(step, SCOPES, { ...LEASES, ...parts })
}
const withoutWaiting = await searchAll(SMALL, '/a', WITHOUT_WAITING, 5, OWNED)

for (const [name, found] of Object.entries(sound)) {
  test(name, () => assert.equal(found, undefined))
}

for (const [name, found] of Object.entries(broken)) {
  test(`the search finds the violation with ${name}`, () => assert.notEqual(found, undefined))
}

test('one of all short histories is the violation with writes that do not wait for a grant', () => {
  assert.match(withoutWaiting ?? '', /2 began in \/a before 1 had settled/)
})

test('an invented token does not let the owner pass before what a crash has left behind has settled', async () => {
  const world = new World(LEASES)
  await play(world, [
    ...OWNED,
    { do: 'arrive', scope: '/a', token: 1n },
    { do: 'crash', arrives: false },
    ...OWNED,
    { do: 'arrive', scope: '/a', token: 2n },
    { do: 'arrive', scope: '/a', token: 9n },
    { do: 'commit', fate: 'acknowledged' },
  ])
  assert.equal(world.node(0).barrier.state('/a').waits.length, 1)
  await world.checkProgress(['/a'])
})
