import type { Clock } from '../../base/clock.ts'
import type { Session } from '../../store/store.ts'

/** What a session tells the others about itself. */
export interface SessionInfo {
  readonly sessionTtlMs: number
  /** How long it may be silent before the others bury it. */
  readonly silenceMs: number
  /** Where others reach its data port: `host:port`, or `https://host:port`. */
  readonly address?: string | undefined
  /** How each route names its scopes: a digest by the label of the route. */
  readonly names: Readonly<Record<string, string>>
  /** It has stopped cleanly while writes were settling. `silenceMs` is the time that they had left. */
  readonly stopped?: true
}

export interface Peer {
  readonly session: string
  readonly number: bigint
  /** When this number was first seen. */
  readonly since: number
  readonly about: SessionInfo
}

/**
 * What this replica has seen of the other sessions. A session lives as long as its number rises. How long
 * a number has stood still is measured here, by this replica's own clock, and no other clock counts.
 */
export class Peers {
  #me: SessionInfo
  readonly #clock: Clock
  #all = new Map<string, Peer>()
  /** Routes whose scopes an elder names differently. */
  #disputed: ReadonlySet<string> = new Set()
  /**
   * By route: the sessions that were there when this one told the name that its scopes have now. Whoever
   * tells a name later waits for this session.
   */
  readonly #elders = new Map<string, Set<string>>()
  /** The next answer is the first since this session has told its names. */
  #isNews = true

  constructor(me: SessionInfo, clock: Clock) {
    this.#me = me
    this.#clock = clock
  }

  /** Notes what an answer of the engine says. Returns false if a session has gone back in time. */
  meet(sessions: readonly Session[]): boolean {
    if (sessions.length === 0 && this.#all.size === 0 && !this.#isNews) return true
    const now = this.#clock.now()
    const met = new Map<string, Peer>()
    for (const { session, number, about } of sessions) {
      const known = this.#all.get(session)
      if (known !== undefined && known.number > number) return false
      if (known?.number === number) {
        met.set(session, known)
        continue
      }
      const peer = { session, number, since: now, about: this.#read(about) }
      if (known !== undefined) this.#compare(known, peer)
      met.set(session, peer)
    }
    this.#all = met
    // Only the first answer tells who was there before. What others have changed before that does not count.
    if (this.#isNews) {
      this.#isNews = false
      for (const route of Object.keys(this.#me.names)) {
        if (!this.#elders.has(route)) this.#elders.set(route, new Set(met.keys()))
      }
    }
    this.#compareNames()
    return true
  }

  /** The engine has what this session tells now. Comes before the answer to that is noted by `meet`. */
  told(about: SessionInfo): void {
    for (const [route, name] of Object.entries(this.#me.names)) {
      if (about.names[route] !== name) this.#elders.delete(route)
    }
    this.#me = about
    this.#isNews = true
  }

  /** A session that has given a route another name has ended its writes under the old one. */
  #compare(before: Peer, now: Peer): void {
    for (const [route, elders] of this.#elders) {
      if (before.about.names[route] !== now.about.names[route]) elders.delete(now.session)
    }
  }

  /** This session has ended. What the next one finds was there before it. */
  forget(): void {
    this.#elders.clear()
    this.#isNews = true
    this.#disputed = new Set()
  }

  /** The engine was put back in time, so what was seen before no longer counts. */
  forgetAll(): void {
    this.#all = new Map()
    this.forget()
  }

  /** Where the others are reached. Undefined for those that do not say it. */
  get addresses(): readonly (string | undefined)[] {
    return this.#notStopped.map(({ about }) => about.address)
  }

  /** Whether every other session has stopped cleanly. */
  get haveAllStopped(): boolean {
    return this.#notStopped.length === 0
  }

  get #notStopped(): readonly Peer[] {
    return [...this.#all.values()].filter(({ about }) => about.stopped !== true)
  }

  find(session: string | undefined): Peer | undefined {
    return session === undefined ? undefined : this.#all.get(session)
  }

  /** Sessions that have been silent for so long that they may be buried. */
  silentAt(now: number): readonly Peer[] {
    if (this.#all.size === 0) return []
    return [...this.#all.values()].filter((peer) => evictionOf(peer) <= now)
  }

  /** When the next session may be buried, if it stays silent. */
  get nextEviction(): number {
    return Math.min(Infinity, ...[...this.#all.values()].map(evictionOf))
  }

  /** How long it takes until every session can be buried that has been silent for `silentMs` already. */
  settlingMs(silentMs: number): number {
    const now = this.#clock.now()
    const silent = [...this.#all.values()].filter(({ since }) => now - since >= silentMs)
    return Math.max(0, ...silent.map((peer) => evictionOf(peer) - now))
  }

  /**
   * Whether an older session names the scopes of a route differently. So it is during a rolling update,
   * until the last replica with the old configuration has ended.
   */
  disputes(route: string): boolean {
    return this.#disputed.has(route)
  }

  #compareNames(): void {
    const isDisputed = ([route, elders]: [string, ReadonlySet<string>]) =>
      [...elders].some((session) => {
        const elder = this.#all.get(session)
        return elder !== undefined && elder.about.names[route] !== this.#me.names[route]
      })
    const disputed = [...this.#elders].filter(isDisputed).map(([route]) => route)
    this.#disputed = new Set(disputed)
  }

  /** Reads what a session tells about itself. Its version may be another one. */
  #read(text: string): SessionInfo {
    const unknown = { ...this.#me, address: undefined, names: {} }
    try {
      const about = { ...unknown, ...(JSON.parse(text) as Partial<SessionInfo>) }
      if (!isWellFormed(about)) return unknown
      // An earlier run over the same file. If its settings were replaced by longer times, these count.
      const isReplaced = this.#me.sessionTtlMs === 0 && about.stopped !== true
      return isReplaced && about.silenceMs < this.#me.silenceMs
        ? { ...about, silenceMs: this.#me.silenceMs }
        : about
    } catch {
      return unknown
    }
  }
}

function isWellFormed(about: Partial<Record<keyof SessionInfo, unknown>>): boolean {
  const { sessionTtlMs, silenceMs, address = '', names } = about
  const hasTimes = typeof sessionTtlMs === 'number' && typeof silenceMs === 'number'
  return hasTimes && typeof address === 'string' && names instanceof Object
}

function evictionOf({ since, about }: Peer): number {
  return since + about.silenceMs
}
