/**
 * Keeps the recent writes of each declared name. One route may serve many jobs, so the route's
 * recent writes can hide a job that always fails. For a successful write, only the time is kept.
 * Stale writes are in the route's list, with their scope.
 */
import { NIGHTLY_MS } from '../../base/duration.ts'
import { ownCopy } from '../../base/text.ts'
import { MAX_NAMES } from './names.ts'
import { compactCounted } from './recent.ts'
import { LISTED_MS, RECENT_WRITES, WAITED, WORKED, type NameWrites } from './types.ts'

/** A list is compacted each time that it has grown by this much. */
const COMPACT_EVERY = 2 * RECENT_WRITES

export class RecentNames {
  readonly #isInUse: (name: string) => boolean
  /** By name: one item for each route that it has used. */
  readonly #byName = new Map<string, NameWrites[]>()

  constructor(isInUse: (name: string) => boolean) {
    this.#isInUse = isInUse
  }

  /** `result` is that of a `RecentWrite`. */
  add(name: string, route: string, result: string, at: number): void {
    const writes = this.#writesOf(name, route)
    if (writes === undefined) return
    writes.until = at
    // `scopes_stuck` reports a new owner that waits for too long.
    if (result === 'stale' || result === 'superseded' || result === WAITED) return
    const length =
      result === WORKED
        ? writes.workedAt.push(at)
        : writes.failed.push({ result, count: 1, since: at, until: at })
    if (length % COMPACT_EVERY === 0) compact(writes)
  }

  all(): NameWrites[] {
    return [...this.#byName.values()].flat()
  }

  /** Returns copies. Also drops the names that are no longer in use, or idle for `keepMs`. */
  read(now: number, keepMs: number): NameWrites[] {
    const idleMs = Math.min(keepMs, this.#byName.size >= MAX_NAMES ? NIGHTLY_MS : LISTED_MS)
    for (const [name, ofName] of this.#byName) {
      const kept = ofName.filter(({ until }) => now - until < idleMs)
      if (kept.length === 0) this.#byName.delete(name)
      else this.#byName.set(name, kept)
    }
    const all = this.all()
    for (const writes of all) compact(writes)
    return structuredClone(all)
  }

  /** Adds the record of an earlier run. The current run may have seen writes already. */
  restore(earlier: readonly NameWrites[]): void {
    for (const { name, route, until, workedAt, failed } of earlier) {
      const writes = this.#writesOf(name, route)
      if (writes === undefined) continue
      writes.until = Math.max(writes.until, until)
      writes.workedAt = [...workedAt, ...writes.workedAt]
      writes.failed = [...failed, ...writes.failed]
    }
  }

  /**
   * Finds or creates the item. Undefined if there is no room for the name. Anybody can send names
   * that the fence refuses, so extra room is reserved for the names in use.
   */
  #writesOf(name: string, route: string): NameWrites | undefined {
    const ofName = this.#byName.get(name)
    const known = ofName?.find((writes) => writes.route === route)
    if (known !== undefined) return known
    const { size } = this.#byName
    const hasRoom = size < MAX_NAMES || (size < 2 * MAX_NAMES && this.#isInUse(name))
    if (ofName === undefined && !hasRoom) return undefined
    const writes = { name: ownCopy(name), route, until: 0, workedAt: [], failed: [] }
    this.#byName.set(writes.name, [...(ofName ?? []), writes])
    return writes
  }
}

/**
 * Keeps the last `RECENT_WRITES` of each list. Of the writes before those, only the failures since
 * the last success matter.
 */
function compact(writes: NameWrites): void {
  const { workedAt, failed } = writes
  const lastWorkedAt = workedAt.at(-1) ?? 0
  writes.workedAt = workedAt.slice(-RECENT_WRITES)
  if (failed.length <= RECENT_WRITES) return
  writes.failed = compactCounted(
    failed.filter(({ until }, i) => until > lastWorkedAt || i >= failed.length - RECENT_WRITES),
  )
}
