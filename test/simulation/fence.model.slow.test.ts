import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { Token } from '../../src/model/token.ts'
import { play, searchAll, type Step } from './steps.ts'
import { WithoutBarrier, WithoutSettling } from './torture/broken/variants.ts'
import { respondingEarly, forgettingOlder, keepingFloats } from './torture/broken/stores.ts'
import { World, type Parts } from '../support/simulation/world.ts'

/**
 * Tries every short history of the real fence, barrier and replica, with only those steps that can interact. The
 * world checks each step. The broken variants show that the search finds what it should. `program/` draws long
 * histories at random.
 */

/** Tokens that a floating-point number cannot tell apart, as they are when sources count for long. */
const beyondFloats = (n: bigint) => 2n ** 60n + n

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

const BROKEN: Record<string, Parts> = {
  'the barrier off': {
    barrier: (settings, clock) => new WithoutBarrier(settings, clock),
  },
  'settling off': {
    barrier: (settings, clock) => new WithoutSettling(settings, clock),
  },
  'the commit after the decision': { store: respondingEarly },
  'tokens kept as floats': { store: keepingFloats },
  'overlapping takeovers forgotten by a crash': { store: forgettingOlder },
  'the slot released when the client disconnects': {
    onLeave: (barrier, write) => barrier.end(write, 0),
  },
}

/** What each search found. All run before the first test (see steps.ts). */
const sound: Record<string, string | undefined> = {
  'no history of up to 5 steps of two owners in one scope violates the guarantee':
    await searchShort({}, 5),
  'no history of 4 steps after a takeover that failed on the disk violates the guarantee':
    await searchAll(SMALL, '/a', {}, 4, FAILED_TAKEOVER),
}
const broken: Record<string, string | undefined> = {}
for (const [name, parts] of Object.entries(BROKEN)) {
  broken[`one of all short histories is the violation with ${name}`] = await searchShort(parts, 6)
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
  const arrive = (scope: string, token: bigint, once = false): Step => ({
    do: 'arrive',
    scope,
    token,
    once,
  })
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
