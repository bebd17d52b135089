import { hash } from 'node:crypto'
import { NIGHTLY_MS } from '../../base/duration.ts'
import { roundRobin } from '../../base/lists.ts'
import { ownCopy } from '../../base/text.ts'
import { readablePath } from '../../http/target.ts'
import { LISTED_MS, type Change, type Conflict, type NameRecord, type NameUse } from './types.ts'

/**
 * How many names are tracked, because a pattern allows any number. Writes under further names are
 * only counted, so their failures can go unnoticed.
 */
export const MAX_NAMES = 100

/** When the sample has this many URLs, half of them are dropped. */
export const MAX_URLS = 4_000

/** How many URLs of the sample are stored, and sent to other replicas. */
export const STORED_URLS = 500

/** Only the newest conflicts are kept. A few examples show which names to merge. */
export const MAX_CONFLICTS = 20

const MAX_PATH = 200

/**
 * A write is left out of the sample if its names are longer than this in total. A single name
 * always fits.
 */
const MAX_NAMES_LENGTH = 1_024

/**
 * Tracks the names that writes have declared, and a sample of the URLs that they have changed. Each
 * change is compared with the sample, to find URLs that are changed under different names. The
 * history cannot serve for this, because it keeps only one path of a job for each minute.
 */
export class DeclaredNames {
  readonly #uses = new Map<string, NameUse>()
  readonly #others: NameUse = { name: undefined, writes: 0, until: 0 }
  /** By URL: its last change. */
  #changes = new Map<string, Change>()
  /** By pair of names: the last conflict. The oldest comes first. */
  readonly #conflicts = new Map<string, Conflict>()

  count(name: string | undefined, writes: number, until: number): void {
    const use = name === undefined ? this.#others : this.#useOf(name)
    use.writes += writes
    use.until = Math.max(use.until, until)
  }

  isInUse(name: string): boolean {
    return this.#uses.has(name)
  }

  /** Records that a write with these names has changed `target`, and notes any conflict. */
  compare(method: string, target: string, names: readonly string[], at: number): void {
    const url = urlOf(target)
    const last = this.#changes.get(url)
    if (last?.method === method && isSameList(last.names, names)) {
      last.at = at
      return
    }
    // A POST might only read, so it must not replace a change by another method.
    if (method === 'POST' && last !== undefined && last.method !== 'POST') return
    if (names.join('').length > MAX_NAMES_LENGTH) {
      this.#changes.delete(url)
      return
    }
    const change = { method, url: last?.url ?? ownCopy(url), names: names.map(ownCopy), at }
    if (last !== undefined && areInConflict(last, change)) this.#addConflict([last, { ...change }])
    this.#addChange(change)
  }

  /**
   * Undefined if no name was declared. Also drops the names that are no longer in use, and the
   * details that are older than `keepMs`.
   */
  read(now: number, keepMs: number): NameRecord | undefined {
    for (const [url, { at }] of this.#changes) if (now - at > keepMs) this.#changes.delete(url)
    for (const [key, [{ at }]] of this.#conflicts)
      if (now - at > keepMs) this.#conflicts.delete(key)
    const isFull = this.#uses.size >= MAX_NAMES
    for (const [name, { writes, until }] of this.#uses) {
      if (now - until < Math.min(keepMs, isFull ? NIGHTLY_MS : LISTED_MS)) continue
      this.#uses.delete(name)
      if (isFull) this.count(undefined, writes, until)
    }
    if (now - this.#others.until >= LISTED_MS) this.#others.writes = 0
    const uses = [...this.#uses.values(), this.#others].filter(({ writes }) => writes > 0)
    if (uses.length === 0) return undefined
    return {
      uses: uses.map((use) => ({ ...use })),
      changes: selectChanges(this.#changes.values(), STORED_URLS).map((change) => ({ ...change })),
      conflicts: [...this.#conflicts.values()],
    }
  }

  /** Adds the record of an earlier run. The current run may have seen writes already. */
  restore({ uses, changes, conflicts }: NameRecord): void {
    for (const { name, writes, until } of uses) this.count(name, writes, until)
    for (const conflict of [...conflicts, ...this.#conflicts.values()]) this.#addConflict(conflict)
    for (const change of changes) {
      const later = this.#changes.get(change.url)
      if (later === undefined) this.#addChange(change)
      else if (areInConflict(change, later)) this.#addConflict([change, { ...later }])
    }
  }

  /** No name is displaced by a later one, so a flood cannot hide a job that writes once a night. */
  #useOf(name: string): NameUse {
    const known = this.#uses.get(name)
    if (known !== undefined || this.#uses.size >= MAX_NAMES) return known ?? this.#others
    const use = { name: ownCopy(name), writes: 0, until: 0 }
    this.#uses.set(use.name, use)
    return use
  }

  #addChange(change: Change): void {
    if (this.#changes.size >= MAX_URLS) {
      const kept = selectChanges(this.#changes.values(), MAX_URLS / 2)
      this.#changes = new Map(kept.map((one) => [one.url, one]))
    }
    this.#changes.set(change.url, change)
  }

  #addConflict(conflict: Conflict): void {
    const key = pairOf(conflict)
    this.#conflicts.delete(key)
    this.#conflicts.set(key, conflict)
    const [oldest = key] = this.#conflicts.keys()
    if (this.#conflicts.size > MAX_CONFLICTS) this.#conflicts.delete(oldest)
  }
}

/**
 * Whether two changes of one URL had no name in common. Changes that are 26 hours or more apart do
 * not conflict, because the URL may have a new owner.
 */
export function areInConflict(earlier: Change, later: Change): boolean {
  // Many jobs may POST to one collection. Only a later DELETE suggests that the POST has created
  // the resource at its URL.
  if (later.method === 'POST' || (earlier.method === 'POST' && later.method !== 'DELETE'))
    return false
  return (
    later.at - earlier.at < NIGHTLY_MS && !earlier.names.some((name) => later.names.includes(name))
  )
}

/** A key that is equal for all conflicts between the same names, in either order. */
export function pairOf(conflict: Conflict): string {
  return JSON.stringify(conflict.map(({ names }) => names.toSorted().join('\n')).sort())
}

/**
 * Replaces the query with a digest of the target. The query may select the resource, but may also
 * be secret.
 */
function urlOf(target: string): string {
  const path = readablePath(target).slice(0, MAX_PATH)
  return path === target ? target : `${path}?${hash('sha256', target, 'base64url').slice(0, 11)}`
}

/**
 * Selects the newest changes of each name, round-robin. So a busy job cannot displace the URLs of a
 * quiet one.
 */
function selectChanges(changes: Iterable<Change>, limit: number): Change[] {
  const newestFirst = [...changes].sort((a, b) => b.at - a.at)
  return roundRobin(newestFirst, ({ names }) => names[0]).slice(0, limit)
}

function isSameList(one: readonly string[], other: readonly string[]): boolean {
  return one.length === other.length && one.every((name, i) => name === other[i])
}
