import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { Decision } from '../../src/core/fence/decision.ts'
import { Fence } from '../../src/core/fence/fence.ts'
import type { Granted } from '../../src/core/fence/pending.ts'
import type { Barrier } from '../../src/core/fence/barrier.ts'
import type { Write } from '../../src/core/fence/write.ts'
import type { LeaseTerms } from '../../src/core/store/store.ts'
import type { Token } from '../../src/model/token.ts'
import { play, searchAll, type Step } from './steps.ts'
import { World, type Parts } from '../support/simulation/world.ts'

/**
 * Grants in the model of the barrier. Grants, commits, failures, ends, crashes and writes (of the old
 * owner, of the new one, or with an invented token) come in every order. The world checks that no
 * write of a newer token begins before those of older ones have ended, and that each token is issued
 * once, and only when it is durable.
 */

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

const WITHOUT_WAITING: Parts = { ...LEASES, fence: (...parts) => new WithoutWaiting(...parts) }

// The searches run before the first test (see steps.ts).
const found = await searchAll(SMALL, '/a', LEASES, 5, OWNED)
const withoutWaiting = await searchAll(SMALL, '/a', WITHOUT_WAITING, 5, OWNED)

test('no history of up to 5 steps of an owner, a grant and its owner violates the guarantee', () => {
  assert.equal(found, undefined)
})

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
