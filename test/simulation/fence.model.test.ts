import assert from 'node:assert/strict'
import { test } from 'node:test'
import fc from 'fast-check'
import type { Token } from '../../src/base/token.ts'
import { play, search, searchAll, searchBroken, type Broken, type Step } from './steps.ts'
import { WithoutBarrier, WithoutSettling } from './torture/broken/variants.ts'
import {
  respondingEarly,
  forgettingOlder,
  forgettingSpent,
  keepingFloats,
  keepingSpent,
} from './torture/broken/stores.ts'
import { World, type Parts } from './world.ts'

/**
 * A model of the barrier and the store's contract. Raises, commits, failures, crashes, begins, ends,
 * unknown outcomes and settling come in every order, and the world checks each step.
 *
 * Why fast-check, and not a model checker such as spin? It explores the code that runs. A description
 * in another language would have to be kept in sync manually. It would also lack the bugs that matter
 * here, such as a promise that resolves one turn of the event loop too late. In return, there is no
 * proof that nothing was left out. So every short history is tried, with only those steps that can
 * interact. Long histories are tried at random, and shrunk to the shortest that still fails. The
 * broken variants show that both ways find what they should.
 */

const SCOPES = ['/a', '/b', '/c']

/** Tokens that a floating-point number cannot tell apart, as they are when sources count for long. */
const beyondFloats = (n: bigint) => 2n ** 60n + n

// With an exclusive store, a replica always learns the outcome of a commit.
const fate = fc.constantFrom(
  'acknowledged' as const,
  'acknowledged' as const,
  'acknowledged' as const,
  'failed' as const,
)
const step: fc.Arbitrary<Step> = fc.oneof(
  { weight: 6, arbitrary: fc.record({ do: fc.constant('arrive' as const), scope: fc.constantFrom(...SCOPES.slice(0, 2), '/a'), token: fc.bigInt(0n, 4n).map(beyondFloats), once: fc.boolean() }) },
  { weight: 6, arbitrary: fc.record({ do: fc.constant('commit' as const), fate }) },
  { weight: 4, arbitrary: fc.record({ do: fc.constant('end' as const), index: fc.nat(3), unknown: fc.boolean() }) },
  { weight: 1, arbitrary: fc.record({ do: fc.constant('leave' as const), index: fc.nat(5) }) },
  { weight: 2, arbitrary: fc.record({ do: fc.constant('advance' as const), ms: fc.constantFrom(1, 25, 50, 101) }) },
  { weight: 1, arbitrary: fc.record({ do: fc.constant('crash' as const), arrives: fc.boolean() }) },
  { weight: 1, arbitrary: fc.record({ do: fc.constant('restart' as const) }) },
) // prettier-ignore

const overrides: fc.Arbitrary<Step> = fc.record({ do: fc.constant('raise' as const), scope: fc.constantFrom(...SCOPES), token: fc.bigInt(0n, 5n).map(beyondFloats) }) // prettier-ignore

/**
 * The smallest steps that can interact in one scope: two owners, a disk that commits or fails, an
 * end that is known or not, time to settle, a crash before or after the commit.
 */
const ARRIVALS: readonly Step[] = [
  { do: 'arrive', scope: '/a', token: beyondFloats(1n) },
  { do: 'arrive', scope: '/a', token: beyondFloats(2n) },
]
const SMALL: readonly Step[] = [
  ...ARRIVALS,
  { do: 'commit', fate: 'acknowledged' },
  { do: 'commit', fate: 'failed' },
  { do: 'end', index: 0, unknown: false },
  { do: 'end', index: 0, unknown: true },
  { do: 'leave', index: 0 },
  { do: 'advance', ms: 50 },
  { do: 'crash', arrives: false },
  { do: 'crash', arrives: true },
]

async function searchShort(parts: Parts, depth: number): Promise<string | undefined> {
  for (const first of ARRIVALS) {
    const found = await searchAll(SMALL, '/a', parts, depth - 1, [first])
    if (found !== undefined) return found
  }
  return undefined
}

const FAILED_TAKEOVER: readonly Step[] = [
  { do: 'arrive', scope: '/a', token: beyondFloats(1n) },
  { do: 'commit', fate: 'acknowledged' },
  { do: 'end', index: 0, unknown: false },
  { do: 'arrive', scope: '/a', token: beyondFloats(2n) },
  { do: 'commit', fate: 'failed' },
]

/** Only routes that take each token once can tell; the short histories have none. */
const BROKEN_ONCE: Record<string, Broken> = {
  'spent tokens forgotten by a crash': { seed: 14, store: forgettingSpent },
  'tokens that were given back spent after a crash': { seed: 19, store: keepingSpent },
}

const BROKEN: Record<string, Broken> = {
  'the barrier off': {
    seed: 2,
    barrier: (settings, clock) => new WithoutBarrier(settings, clock),
  },
  'settling off': {
    seed: 5,
    barrier: (settings, clock) => new WithoutSettling(settings, clock),
  },
  'the commit after the decision': { seed: 1, store: respondingEarly },
  'tokens kept as floats': { seed: 1, store: keepingFloats },
  'overlapping takeovers forgotten by a crash': { seed: 17, store: forgettingOlder },
  'the slot released when the client disconnects': {
    seed: 1,
    onLeave: (barrier, write) => barrier.end(write, 0),
  },
}

/** What each search found. All run before the first test (see steps.ts). */
const sound: Record<string, string | undefined> = {
  'no history of up to 5 steps of two owners in one scope violates the guarantee':
    await searchShort({}, 5),
  'no history of 4 steps after a takeover that failed on the disk violates the guarantee':
    await searchAll(SMALL, '/a', {}, 4, FAILED_TAKEOVER),
  'no history of arrivals, commits, ends, leavings, crashes and restarts violates the guarantee':
    await search(step, SCOPES, {}, { numRuns: 3_000 }),
  'no history with marks that are raised manually violates the guarantee': await search(
    fc.oneof({ weight: 6, arbitrary: step }, { weight: 1, arbitrary: overrides }),
    SCOPES,
    {},
    { numRuns: 2_000 },
  ),
}
const broken: Record<string, string | undefined> = {}
for (const [name, parts] of Object.entries(BROKEN)) {
  broken[`one of all short histories is the violation with ${name}`] = await searchShort(parts, 6)
}
for (const [name, parts] of Object.entries({ ...BROKEN, ...BROKEN_ONCE })) {
  broken[`the search finds the violation with ${name}`] = await searchBroken(step, SCOPES, parts)
}

for (const [name, found] of Object.entries(sound)) {
  test(name, () => assert.equal(found, undefined))
}

for (const [name, found] of Object.entries(broken)) {
  test(name, () => assert.notEqual(found, undefined))
}

test('a token that was given back can be used, even if another write found it spent just before', async () => {
  const world = new World()
  const commit: Step = { do: 'commit', fate: 'acknowledged' }
  const arrive = (scope: string, token: bigint, once = false): Step[] => [
    { do: 'arrive', scope, token, once },
    commit,
  ]
  // The second owner of /a waits behind the first. The other scopes take the place of its mark in memory.
  await play(world, [...arrive('/a', 1n), ...arrive('/a', 2n, true)])
  await play(world, [...arrive('/b', 1n), ...arrive('/c', 1n), ...arrive('/d', 1n)])
  await play(world, [
    { do: 'arrive', scope: '/a', token: 2n, once: true },
    { do: 'leave', index: 0 },
    commit,
    commit,
    ...arrive('/a', 2n, true),
  ])
  await world.checkProgress(['/a'])
})

test('a token that is spent anew while it is given back stays spent', async () => {
  const world = new World()
  const arrive = (scope: string, token: bigint, once = false): Step => ({ do: 'arrive', scope, token, once }) // prettier-ignore
  const pass: Step = { do: 'pass', ms: 0 }
  await play(world, [arrive('/a', 1n), pass, arrive('/a', 2n, true), pass])
  // The commit for /b is under way, so that the next one has both what is given back and the raise.
  await play(world, [arrive('/b', 1n), { do: 'leave', index: 0 }, arrive('/a', 2n, true), pass])
  await play(world, [arrive('/a', 2n, true), pass])
  await world.checkProgress(['/a'])
})

test('a client that keeps inventing tokens does not hold up the owner of a lease', async () => {
  const world = new World({ leases: true })
  await world.pass(0)
  world.grant('/a')
  await world.pass(0)
  const token = world.issued.get('/a') as Token
  const invent = () => world.arrive('/a', (token + 9n) as Token)
  invent()
  await world.calm()
  world.arrive('/a', token)
  for (let commits = 0; commits < 3; commits++) {
    invent()
    await world.node(0).link.decide('acknowledged')
    await world.calm()
  }
  assert.equal(world.node(0).sending.length, 1)
})
