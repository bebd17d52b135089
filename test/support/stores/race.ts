import assert from 'node:assert/strict'
import { randomUUID } from 'node:crypto'
import fc from 'fast-check'
import {
  StoreError,
  type Commit,
  type Committed,
  type Store,
  type Raise,
  type Raised,
  type RefusedCommit,
} from '../../../src/core/store/store.ts'
import type { Token } from '../../../src/model/token.ts'
import { LIMITS, raise, Replica } from './session.ts'

/**
 * Lets a session on each of `stores`, which share a record, commit at the same time in the same scopes,
 * and checks that the responses fit together:
 * - Marks only rise, and each takeover names the one before it.
 * - A report that no older session is present is correct, and every wanted session is notified.
 * - A token is spent once.
 * - A session is evicted only with the number of its last commit.
 * - In the end nobody is left in the way.
 *
 * A commit may reject, and is then sent again under the next number. But few may.
 */
export function holdsInRaces(stores: readonly Store[], numRuns = 20): Promise<void> {
  const scripts = fc.tuple(...stores.map(() => fc.array(anyTurn, { minLength: 20, maxLength: 20 })))
  return fc.assert(
    fc.asyncProperty(scripts, async (given) => {
      const race = new Race()
      const racers = stores.map((store) => new Racer(store, race))
      for (const racer of racers) await racer.open()
      await Promise.all(racers.map((racer, i) => racer.run(given[i] ?? [])))
      for (const racer of racers) await racer.leave()
      race.check()
      for (const racer of racers) await racer.checkAlone()
      for (const racer of racers) await racer.end()
    }),
    // The same commits seldom meet in the same way again, so smaller examples would say nothing.
    { ...LIMITS, numRuns, endOnFailure: true },
  )
}

/** What the next commit of a session is to be. Tokens are relative to the highest that is known. */
const anyTurn = fc.record({
  evicts: fc.oneof({ weight: 9, arbitrary: fc.constant(false) }, fc.constant(true)),
  presenceDeletes: fc.uniqueArray(fc.nat(5), { maxLength: 2 }),
  raises: fc.uniqueArray(
    fc.record({
      scope: fc.nat(5),
      distance: fc.integer({ min: -1, max: 2 }),
      /** Older writes are still under way. */
      keepsOldest: fc.boolean(),
    }),
    { selector: ({ scope }) => scope, maxLength: 6 },
  ),
})
type Turn = typeof anyTurn extends fc.Arbitrary<infer T> ? T : never

/** A session may have writes from `oldest` on under way, until it has sent a commit that ends this. */
interface Presence {
  readonly racer: Racer
  readonly scope: string
  readonly oldest: Token
  endSentAt: number
}

/** The response to a raise whose token was the mark then. */
interface Joined extends Raised {
  readonly racer: Racer
  readonly scope: string
  readonly mark: Token
  readonly respondedAt: number
}

/** All that the sessions of a race were told. */
class Race {
  readonly prefix = randomUUID()
  readonly presences: Presence[] = []
  readonly joined: Joined[] = []
  /** The highest mark in any response, by scope. */
  readonly highest = new Map<string, Token>()
  readonly evictions: {
    readonly session: string
    readonly number: bigint
    readonly sentAt: number
  }[] = []
  /** Scopes in which nobody knows what some commits did. */
  readonly inDoubt = new Set<string>()
  commits = 0
  failures = 0
  readonly #spent = new Set<string>()
  #now = 0

  /** Counts what is sent and acknowledged, in the order in which it happens. */
  tick(): number {
    return ++this.#now
  }

  spend(scope: string, mark: Token): void {
    const token = `${scope} ${mark}`
    assert.ok(!this.#spent.has(token), `${token} was spent twice`)
    this.#spent.add(token)
  }

  /** What can be judged only when all is over. */
  check(): void {
    assert.ok(
      this.failures * 10 <= this.commits,
      `${this.failures} of ${this.commits} commits failed`,
    )
    for (const scope of this.highest.keys()) {
      if (this.inDoubt.has(scope)) continue
      const risen = this.joined.filter((each) => each.scope === scope && each.from !== each.mark)
      risen.sort((a, b) => (a.mark < b.mark ? -1 : 1))
      for (const [i, { from, mark }] of risen.entries()) {
        assert.equal(from, risen[i - 1]?.mark, `the mark before ${mark} in ${scope}`)
      }
    }
    for (const { racer, scope, mark, older, respondedAt } of this.joined) {
      if (older) continue
      const missed = this.presences.find(
        (each) =>
          each.scope === scope &&
          each.racer !== racer &&
          each.oldest < mark &&
          each.endSentAt > respondedAt,
      )
      assert.equal(missed?.oldest, undefined, `nobody older than ${mark} was seen in ${scope}`)
    }
  }
}

/** One replica. If it is evicted, it begins a new session. */
class Racer {
  readonly #store: Store
  readonly #race: Race
  #session: Replica
  #others: Committed['sessions'] = []
  /** By scope. */
  readonly #present = new Map<string, Presence>()

  constructor(store: Store, race: Race) {
    this.#store = store
    this.#race = race
    this.#session = new Replica(store)
  }

  async open(): Promise<void> {
    this.#session = new Replica(this.#store)
    await this.#session.commit({ opens: this.#race.prefix })
  }

  async run(turns: readonly Turn[]): Promise<void> {
    for (const turn of turns) await this.#take(turn)
  }

  /** Leaves all scopes. */
  leave(): Promise<void> {
    return this.#commit({ presenceDeletes: [...this.#race.highest.keys()] })
  }

  /** When all have left, a newer owner waits for nobody. */
  async checkAlone(): Promise<void> {
    const raises = [...this.#race.highest].map(([scope, mark]) =>
      raise(scope, (mark + 1n) as Token),
    )
    const { raised } = await this.#session.commit({ raises })
    assert.ok(!raised.some(({ older }) => older), 'somebody has left, and is still in the way')
    await this.#session.commit({ presenceDeletes: raises.map(({ scope }) => scope) })
  }

  async end(): Promise<void> {
    await this.#session.end()
  }

  async #take({ evicts, presenceDeletes, raises }: Turn): Promise<void> {
    const { prefix, highest } = this.#race
    const name = (scope: number) => `${prefix}/${scope}`
    const left = presenceDeletes.map(name)
    await this.#commit({
      evicts: evicts ? this.#others.slice(0, 1) : [],
      presenceDeletes: left,
      raises: raises.map(({ scope: place, distance, keepsOldest }) => {
        const scope = name(place)
        const known = (highest.get(scope) ?? 1n) + BigInt(distance)
        const token = (known < 0n ? 0n : known) as Token
        const present = left.includes(scope) ? undefined : this.#present.get(scope)?.oldest
        const oldest = keepsOldest && present !== undefined && present < token ? present : undefined
        return raise(scope, token, { oldest, spentBy: randomUUID() })
      }),
    })
  }

  async #commit(changes: Partial<Commit>): Promise<void> {
    const race = this.#race
    const before = new Map(race.highest)
    const { response, sentAt } = await this.#ask(changes)
    const respondedAt = race.tick()
    if (response.refused !== undefined) {
      assert.equal(response.refused, 'evicted')
      await this.#wasEvicted()
      return
    }
    this.#others = response.sessions.filter(({ about }) => about === race.prefix)
    for (const scope of changes.presenceDeletes ?? []) this.#end(scope, sentAt)
    for (const [i, { scope, to, oldest }] of (changes.raises ?? []).entries()) {
      const raised = response.raised[i]
      const { mark } = raised ?? {}
      assert.ok(raised !== undefined && mark !== undefined)
      assert.ok(mark >= (before.get(scope) ?? 0n), `the mark of ${scope} has fallen to ${mark}`)
      if (mark > (race.highest.get(scope) ?? -1n)) race.highest.set(scope, mark)
      if (mark !== to) continue
      race.joined.push({ ...raised, mark, scope, racer: this, respondedAt })
      if (!raised.spent) race.spend(scope, mark)
      if (this.#keeps({ scope, to, oldest })) continue
      this.#end(scope, sentAt)
      const presence = { racer: this, scope, oldest: oldest ?? mark, endSentAt: Infinity }
      this.#present.set(scope, presence)
      race.presences.push(presence)
    }
    this.#checkWanted(response, sentAt)
  }

  /** Commits, and tries again if nobody knows what became of it. */
  async #ask(
    changes: Partial<Commit>,
  ): Promise<{ response: Committed | RefusedCommit; sentAt: number }> {
    const race = this.#race
    const { evicts = [], presenceDeletes = [], raises = [] } = changes
    for (let tries = 1; ; tries++) {
      const sentAt = race.tick()
      race.commits++
      for (const { session, number } of evicts) race.evictions.push({ session, number, sentAt })
      try {
        return { response: await this.#session.ask(changes), sentAt }
      } catch (error) {
        if (!(error instanceof StoreError) || tries === 3) throw error
        race.failures++
        // It may have taken effect.
        for (const scope of presenceDeletes) this.#end(scope, sentAt)
        for (const each of raises) {
          race.inDoubt.add(each.scope)
          if (!this.#keeps(each)) this.#end(each.scope, sentAt)
        }
      }
    }
  }

  /** Whether a raise leaves the presence of this session as it is. */
  #keeps({ scope, to, oldest }: Pick<Raise, 'scope' | 'to' | 'oldest'>): boolean {
    return this.#present.get(scope)?.oldest === (oldest ?? to)
  }

  #end(scope: string, sentAt: number): void {
    const presence = this.#present.get(scope)
    if (presence !== undefined) presence.endSentAt = sentAt
    this.#present.delete(scope)
  }

  /** Every raise that this session blocked before it sent this commit has notified it. */
  #checkWanted({ wanted }: Committed, sentAt: number): void {
    for (const { racer, scope, mark, older, respondedAt } of this.#race.joined) {
      if (racer === this || !older || respondedAt > sentAt) continue
      const oldest = this.#present.get(scope)?.oldest
      if (oldest === undefined || oldest >= mark) continue
      const told = wanted.find((each) => each.scope === scope)?.mark
      assert.ok(
        told !== undefined && told >= mark,
        `${mark} waits for ${oldest}, which was told of ${told}`,
      )
    }
  }

  async #wasEvicted(): Promise<void> {
    const { session, acknowledged } = this.#session
    const evictions = this.#race.evictions.filter(
      (each) => each.session === session && each.number >= acknowledged,
    )
    assert.ok(evictions.length > 0, 'only its last number evicts a session')
    const sentAt = Math.min(...evictions.map((each) => each.sentAt))
    for (const scope of [...this.#present.keys()]) this.#end(scope, sentAt)
    await this.open()
  }
}
