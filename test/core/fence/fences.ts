import assert from 'node:assert/strict'
import type { Token } from '../../../src/model/token.ts'
import type { Decision } from '../../../src/core/fence/decision.ts'
import { Fence, type FenceSettings } from '../../../src/core/fence/fence.ts'
import type { Write } from '../../../src/core/fence/write.ts'
import { StoreError, type Commit, type Store } from '../../../src/core/store/store.ts'
import { World, type Link } from '../../support/simulation/world.ts'
import { withCalls } from '../../support/store.ts'

export const SCOPE = '/a'

export const toToken = (number: number) => BigInt(number) as Token

interface Options {
  readonly scope?: string
  readonly once?: boolean
}

/** `pending`: it waits for the store. `waiting`: it waits at the barrier. `ended`: it was admitted, and is over. */
type Progress = 'pending' | 'waiting' | 'sent' | 'ended' | Decision['verdict']

/** One replica of a `World`, with a record of what it has done. */
export class Member {
  /**
   * - `down`: no commit arrives.
   * - `fails raises`: only commits without a raise arrive.
   * - `loses raises`: commits with a raise are applied, but their responses are lost.
   */
  store: 'up' | 'down' | 'fails raises' | 'loses raises' = 'up'
  /** Whether the store reports which presences are wanted. etcd may miss one for a while. */
  hearsOfRivals = true
  readonly commits: Commit[] = []
  readonly decisions = new Map<Write, Decision>()
  /** The new and the previous mark. */
  readonly takeovers: [Token, Token | undefined][] = []
  readonly #world: () => World
  readonly #at: number

  constructor(world: () => World, at: number) {
    this.#world = world
    this.#at = at
  }

  get node() {
    return this.#world().node(this.#at)
  }

  get raises() {
    return this.commits.flatMap(({ raises }) => raises)
  }

  get deletedPresences(): string[] {
    return this.commits.flatMap((commit) => commit.presenceDeletes)
  }

  /** A write arrives. The store responds only when the test lets it. */
  arrive(token: number, { scope = SCOPE, once = false }: Options = {}): Write {
    const write = this.#world().arrive(scope, toToken(token), once, this.#at)
    assert.ok(write !== undefined)
    return write
  }

  /** A write arrives, and gets as far as it can while no time passes. */
  async begin(token: number, options?: Options): Promise<Write> {
    const write = this.arrive(token, options)
    await this.#world().pass(0)
    return write
  }

  /** Like `begin`. If the write is sent, it ends at once. */
  async write(token: number, options?: Options): Promise<Progress> {
    const write = await this.begin(token, options)
    const progress = this.progress(write)
    if (progress === 'sent') await this.end(write)
    return progress
  }

  async end(write: Write): Promise<void> {
    assert.equal(this.progress(write), 'sent')
    this.#world().end(this.node.sending.indexOf(write), 'known', this.#at)
    await this.#world().pass(0)
  }

  /** Lets the store respond to one commit of this replica. */
  async respond(): Promise<void> {
    await this.#world().calm()
    assert.equal(this.node.link.pending, 1)
    await this.node.link.decide('acknowledged')
    await this.#world().calm()
  }

  progress(write: Write): Progress {
    const verdict = this.decisions.get(write)?.verdict ?? 'pending'
    if (verdict !== 'admitted') return verdict
    if (this.node.sending.includes(write)) return 'sent'
    return this.node.waiting.has(write) ? 'waiting' : 'ended'
  }

  wrap(link: Link): Store {
    return withCalls<Store>(link, {
      leased: (scopes) => this.#world().store.leased(scopes),
      listen: (notify) =>
        link.listen((notice) => (this.hearsOfRivals ? notify(notice) : undefined)),
      commit: async (commit) => {
        this.commits.push(commit)
        const { store } = this
        const works = store === 'up' || (store !== 'down' && commit.raises.length === 0)
        if (!works) {
          if (store === 'loses raises') await link.commit(commit)
          throw new StoreError('the store has failed')
        }
        const response = await link.commit(commit)
        return this.hearsOfRivals ? response : { ...response, wanted: [] }
      },
    })
  }
}

/**
 * Three replicas on a manual clock. Their sessions last 100 ms, and are renewed every 20 ms. With leases, `a`
 * leads. The world fails the test if a write violates the guarantee.
 */
export async function startFences(settings: Partial<FenceSettings> = {}) {
  const join = (at: number) => new Member(() => world, at)
  const [a, b, c] = [join(0), join(1), join(2)]
  const members = [a, b, c]
  let booting = a
  const world: World = new World({
    replicas: members.length,
    leases: settings.leases ?? false,
    store(link) {
      booting = members.shift() ?? assert.fail('no replica may restart')
      return booting.wrap(link)
    },
    fence(replica, barrier, usual, clock) {
      const { decisions, takeovers } = booting
      const all = { ...usual(), cachedMarks: 100, idleMs: 60_000, warm: undefined, ...settings }
      class Recording extends Fence {
        override decide(write: Write) {
          const decision = super.decide(write)
          void Promise.resolve(decision).then((made) => decisions.set(write, made))
          return decision
        }
      }
      return new Recording(replica, barrier, () => all, clock, {
        takeover: ({ token }, from) => void takeovers.push([token, from]),
      })
    },
  })
  await world.pass(25)
  return { world, a, b, c }
}
