/**
 * When each key was last seen. Keeps the `limit` newest keys, and any others that are still needed.
 */
export class LastSeen<Key> {
  readonly #limit: number
  readonly #needed: () => Iterable<Key>
  readonly #times = new Map<Key, number>()
  #pruneAt: number

  constructor(limit: number, needed: () => Iterable<Key> = () => []) {
    this.#limit = limit
    this.#needed = needed
    this.#pruneAt = 2 * limit
  }

  /** 0 if the key is unknown. */
  get(key: Key): number {
    return this.#times.get(key) ?? 0
  }

  add(key: Key, at: number): void {
    if (at <= this.get(key)) return
    this.#times.set(key, at)
    if (this.#times.size >= this.#pruneAt) this.#prune()
  }

  /** Also forgets the keys that were last seen before `since`. */
  read(since: number): [key: Key, at: number][] {
    for (const [key, at] of this.#times) if (at < since) this.#times.delete(key)
    return [...this.#times]
  }

  #prune(): void {
    const needed = new Set(this.#needed())
    const others = [...this.#times].filter(([key]) => !needed.has(key))
    for (const [key] of others.sort((a, b) => b[1] - a[1]).slice(this.#limit))
      this.#times.delete(key)
    this.#pruneAt = this.#times.size + this.#limit
  }
}
