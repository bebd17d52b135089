/**
 * A map for short-lived entries.
 *
 * When a `Map` is rehashed, V8 links the old table to the new one. A table that has reached the old
 * generation keeps all later tables and their entries alive until the next full collection. Deleted
 * entries then cost memory and copying time. This class switches to a new `Map` before that
 * happens.
 */
export class YoungMap<Key, Value> {
  #entries = new Map<Key, Value>()
  #deleted = 0

  get size(): number {
    return this.#entries.size
  }

  has(key: Key): boolean {
    return this.#entries.has(key)
  }

  get(key: Key): Value | undefined {
    return this.#entries.get(key)
  }

  set(key: Key, value: Value): void {
    this.#entries.set(key, value)
  }

  delete(key: Key): void {
    this.#entries.delete(key)
    // A large map is copied less often, so that a deletion costs the same on average.
    if (++this.#deleted < Math.max(RENEW_AFTER, this.size)) return
    this.#entries = new Map(this.#entries)
    this.#deleted = 0
  }

  /** May still yield entries that are deleted during the iteration. */
  [Symbol.iterator](): Iterator<[Key, Value]> {
    return this.#entries[Symbol.iterator]()
  }
}

/**
 * The minimum number of deletions before the `Map` is replaced. It is lower than the number of
 * deletions between two collections of the young generation.
 */
const RENEW_AFTER = 500
