/**
 * A map for entries that come and go all the time.
 *
 * When a `Map` needs another table, V8 links the old one to the new one. Once a table has got into the old generation,
 * it keeps all later ones alive, with everything that was in them, until the next full collection. So entries that
 * are long gone are moved about and fill the memory. This map begins a new `Map` before that can happen.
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

  /** Entries that are deleted meanwhile may still come. */
  [Symbol.iterator](): Iterator<[Key, Value]> {
    return this.#entries[Symbol.iterator]()
  }
}

/** Fewer deletions than there are between two collections of the young generation. */
const RENEW_AFTER = 500
