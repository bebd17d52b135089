export interface Indexed {
  /** The item's position in its `DenseSet`. Only the set may change it. */
  index: number
}

/**
 * An unordered set of short-lived items. Under constant insertion and deletion, a `Set` leaves old
 * hash tables in V8's old generation. They retain their items until a full garbage collection.
 *
 * The write path needs this. With a `Set`, 50 busy connections took 12 % more CPU time for each
 * write, and 40 MB more memory. Measured on Node 20.
 */
export class DenseSet<Item extends Indexed> {
  readonly #items: Item[] = []

  /** A copy, so the caller may delete items while it iterates. */
  get all(): readonly Item[] {
    return [...this.#items]
  }

  add(item: Item): void {
    item.index = this.#items.push(item) - 1
  }

  /** The item must be in the set. */
  delete(item: Item): void {
    const last = this.#items.pop()
    if (last === undefined || last === item) return
    this.#items[item.index] = last
    last.index = item.index
  }
}
