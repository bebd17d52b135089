import assert from 'node:assert/strict'
import { test } from 'node:test'
import fc from 'fast-check'
import { play, search, searchAll, searchBroken, type Broken, type Step } from './steps.ts'
import { evictedUnsettled, forgettingOlder, landingLate } from './torture/broken/stores.ts'
import { WithoutCut, WithoutSettling, WithoutYielding } from './torture/broken/variants.ts'
import { World } from './world.ts'

/**
 * Two replicas over one store. Messages to the store are lost or late; replicas are killed, paused
 * beyond their session, and go on. The world checks at the upstream that no write of a newer token begins
 * while an older one may still be applied, at whichever replica.
 */

const SCOPES = ['/a', '/b']
const at = fc.nat(1)
const always = <T extends string>(text: T) => fc.constant(text)

const step: fc.Arbitrary<Step> = fc.oneof(
  { weight: 8, arbitrary: fc.record({ do: always('arrive'), scope: fc.constantFrom('/a', '/a', '/b'), token: fc.bigInt(0n, 3n), once: fc.constant(false), at }) },
  { weight: 8, arbitrary: fc.record({ do: always('pass'), ms: fc.constantFrom(0, 0, 5, 20, 60) }) },
  { weight: 4, arbitrary: fc.record({ do: always('commit'), fate: fc.constantFrom('acknowledged' as const, 'acknowledged' as const, 'failed' as const, 'lost' as const), at }) },
  { weight: 2, arbitrary: fc.record({ do: always('late'), at }) },
  { weight: 4, arbitrary: fc.record({ do: always('end'), index: fc.nat(3), unknown: fc.boolean(), at }) },
  { weight: 1, arbitrary: fc.record({ do: always('leave'), index: fc.nat(5), at }) },
  { weight: 2, arbitrary: fc.record({ do: always('advance'), ms: fc.constantFrom(1, 25, 50, 101, 160) }) },
  { weight: 2, arbitrary: fc.record({ do: always('pause'), at }) },
  { weight: 2, arbitrary: fc.record({ do: always('resume'), backwards: fc.boolean(), at }) },
  { weight: 1, arbitrary: fc.record({ do: always('crash'), arrives: fc.boolean(), at }) },
  { weight: 1, arbitrary: fc.record({ do: always('restart'), at }) },
) // prettier-ignore

/** The same, and also leases, routes that take each token once, and a scope more than the cache of marks holds. */
const third = fc.nat(2)
const anyScope = fc.constantFrom('/a', '/a', '/b', '/c')
const more: fc.Arbitrary<Step> = fc.oneof(
  { weight: 16, arbitrary: step },
  { weight: 4, arbitrary: fc.record({ do: always('arrive'), scope: anyScope, token: fc.bigInt(0n, 3n), once: fc.boolean(), at: third }) },
  { weight: 3, arbitrary: fc.record({ do: always('grant'), scope: anyScope, at: third }) },
  { weight: 2, arbitrary: fc.record({ do: always('end'), index: fc.nat(3), unknown: fc.boolean(), at: third }) },
  { weight: 2, arbitrary: fc.record({ do: always('pass'), ms: fc.constantFrom(75, 150) }) },
) // prettier-ignore

/** An operator raises marks manually. */
const overrides: fc.Arbitrary<Step> = fc.oneof(
  { weight: 16, arbitrary: more },
  { weight: 2, arbitrary: fc.record({ do: always('raise'), scope: anyScope, token: fc.bigInt(0n, 5n), at: third }) },
) // prettier-ignore

/** What can happen while one replica has two owners of a scope, and the other may get the next. */
const SMALL: readonly Step[] = [
  { do: 'arrive', scope: '/a', token: 2n, at: 0 },
  { do: 'arrive', scope: '/a', token: 3n, at: 0 },
  { do: 'end', index: 0, unknown: false, at: 1 },
  { do: 'pause', at: 1 },
  { do: 'resume', backwards: false, at: 1 },
  { do: 'pass', ms: 30 },
  { do: 'pass', ms: 200 },
  { do: 'crash', arrives: false, at: 1 },
]

const PAUSED: readonly Step[] = [
  { do: 'arrive', scope: '/a', token: 1n, at: 1 },
  { do: 'arrive', scope: '/a', token: 2n, at: 1 },
  { do: 'pause', at: 1 },
]

const BROKEN: Record<string, Broken> = {
  'a presence that names the newest token': { seed: 12, store: forgettingOlder },
  'commits that take effect after they were given up': { seed: 1, store: landingLate },
  'sessions that are evicted before they have settled': { seed: 3, store: evictedUnsettled },
  'no cut at the end of a session': {
    seed: 39,
    barrier: (...args) => new WithoutCut(...args),
  },
  'no settling after a cut': {
    seed: 7,
    barrier: (...args) => new WithoutSettling(...args),
  },
  'older writes that end untold': {
    seed: 1,
    barrier: (...args) => new WithoutYielding(...args),
  },
}

/** What each search found. All run before the first test (see steps.ts). */
const sound: Record<string, string | undefined> = {
  'no history of two replicas violates the guarantee': await search(
    step,
    SCOPES,
    { replicas: 2 },
    { numRuns: 3_000 },
  ),
  'no history of three replicas that grant leases violates the guarantee': await search(
    more,
    [...SCOPES, '/c'],
    { replicas: 3, leases: true },
    { numRuns: 300 },
  ),
  'no history of replicas with marks that are raised manually violates the guarantee':
    (await search(overrides, [...SCOPES, '/c'], { replicas: 2 }, { numRuns: 500 })) ??
    (await search(overrides, [...SCOPES, '/c'], { replicas: 3, leases: true }, { numRuns: 200 })),
  'no history of 3 steps after a pause of a replica with two owners violates the guarantee':
    await searchAll(SMALL, '/a', { replicas: 2, responses: true }, 3, PAUSED),
}
const broken: Record<string, string | undefined> = {}
for (const [name, parts] of Object.entries(BROKEN)) {
  broken[name] = await searchBroken(step, SCOPES, { ...parts, replicas: 2 })
}

for (const [name, found] of Object.entries(sound)) {
  test(name, () => assert.equal(found, undefined))
}

for (const [name, found] of Object.entries(broken)) {
  test(`the search finds the violation with ${name}`, () => assert.notEqual(found, undefined))
}

test('a takeover at another replica waits for the older write, and for no time-out', async () => {
  const world = new World({ replicas: 2 })
  await play(world, [
    { do: 'pass', ms: 0 },
    { do: 'arrive', scope: '/a', token: 1n, at: 0 },
    { do: 'pass', ms: 0 },
    { do: 'arrive', scope: '/a', token: 2n, at: 1 },
    { do: 'pass', ms: 5 },
  ])
  assert.equal(world.node(1).sending.length, 0, 'the older write is still under way')
  await play(world, [
    { do: 'end', index: 0, unknown: false, at: 0 },
    { do: 'pass', ms: 0 },
  ])
  assert.equal(world.node(1).sending.length, 1)
})

test('a write that waited while its replica was evicted is not sent afterwards', async () => {
  for (const backwards of [false, true]) {
    const world = new World({ replicas: 2 })
    await play(world, [
      { do: 'pass', ms: 0 },
      { do: 'arrive', scope: '/a', token: 1n, at: 1 },
      { do: 'pass', ms: 0 },
      { do: 'arrive', scope: '/a', token: 2n, at: 1 },
      { do: 'pass', ms: 0 },
      { do: 'pause', at: 1 },
      { do: 'pass', ms: 200 },
      { do: 'arrive', scope: '/a', token: 3n, at: 0 },
      { do: 'pass', ms: 0 },
    ])
    assert.equal(
      world.node(0).sending.length,
      1,
      'the newest owner does not wait for a dead replica',
    )
    await play(world, [
      { do: 'resume', backwards, at: 1 },
      { do: 'pass', ms: 100 },
    ])
    assert.equal(world.node(1).sending.length, 0)
    await world.checkProgress(['/a'])
  }
})

/** What can happen to the only write of a token on a route that takes each once, until it is refused. */
const UNSENT: Record<string, readonly Step[]> = {
  'was aborted at the end of a session': [
    { do: 'arrive', scope: '/a', token: 1n, at: 0 },
    { do: 'pass', ms: 0 },
    { do: 'arrive', scope: '/a', token: 2n, once: true, at: 0 },
    { do: 'pass', ms: 0 },
    { do: 'advance', ms: 101 },
  ],
  'was never decided, because the store did not respond': [
    { do: 'arrive', scope: '/a', token: 2n, once: true, at: 0 },
    { do: 'commit', fate: 'lost', at: 0 },
    ...Array.from({ length: 6 }, (): Step => ({ do: 'advance', ms: 20 })),
  ],
}

for (const [name, steps] of Object.entries(UNSENT)) {
  test(`a token can be used at another replica if its write ${name}`, async () => {
    const world = new World({ replicas: 2 })
    await play(world, [{ do: 'pass', ms: 0 }, ...steps, { do: 'pass', ms: 60 }])
    await play(world, [
      { do: 'arrive', scope: '/a', token: 2n, once: true, at: 1 },
      { do: 'pass', ms: 0 },
    ])
    assert.equal(world.node(1).sending.length, 1)
  })
}
