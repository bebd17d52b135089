/**
 * Notices that a restart or a reload has renamed scopes. Marks belong to names, so old owners can then write again.
 *
 * When the routes have changed, the fenced writes in the history are routed again. A write is affected if it now has
 * another scope, whose mark is below its token. So a new route, or any change that keeps the names, raises nothing.
 */
import * as z from 'zod'
import { ALREADY_LOGGED, EXPIRES_AFTER_MS, type Conditions } from '../base/conditions.ts'
import { unique } from '../base/lists.ts'
import { formatToken, highest, parseToken, type Token } from '../base/token.ts'
import { LeasableScopes } from '../routing/leasable.ts'
import { findRename, type Rename } from '../routing/rename.ts'
import type { Store } from '../store/store.ts'
import type { History, HistoryEntry } from '../telemetry/history/history.ts'
import { MAX_SENDER } from '../telemetry/history/tally.ts'
import { COMPARED_SCOPES, hasOnlySealedTokens, OF_MARKS } from './lost-marks.ts'
import { SavedState } from './saved-state.ts'
import type { Snapshot } from './settings.ts'

export interface RenameDependencies {
  readonly store: Store
  readonly history: History
  readonly conditions: Conditions
  readonly settings: () => Snapshot
}

/** What was known at the last start or reload. Times are ms since 1970. */
const NAMING = z.object({
  /** See `namingOf`. */
  names: z.record(z.string(), z.string()),
  tokenHeader: z.string(),
  /** Earlier writes do not count: their token header is no longer read, or their rename has been reported. */
  since: z.int().min(0),
  observing: z.array(z.string()),
  /** By route: its writes until this time were only observed, so no fence was lost. */
  observedUntil: z.record(z.string(), z.number()),
  /** When the last rename was noticed. */
  renamedAt: z.int().min(0),
})

type Naming = z.infer<typeof NAMING>

interface Affected extends Rename {
  readonly from: string
  readonly token: Token
  readonly until: number
}

/** The newest writes are routed again, a page at a time. */
export const COMPARED_WRITES = 10_000
const PAGE = 1_000

/** The methods reject if the store or the history fails. */
export class RenameCheck {
  readonly #dependencies: RenameDependencies
  readonly #saved: SavedState<Naming>
  /** The settings that were last compared with the history. */
  #compared: Snapshot['config'] | undefined
  readonly #atStart: Snapshot['config']
  #affected: readonly Affected[] = []
  #renamedAt = 0

  /** `name` tells apart the proxies that share a data directory. */
  constructor(dependencies: RenameDependencies, name: string) {
    this.#dependencies = dependencies
    this.#saved = new SavedState(dependencies.history, `${name} routes`, NAMING)
    this.#atStart = dependencies.settings().config
  }

  /** Raises, updates or clears the condition. Without new settings or a rename, it reads nothing. One call at a time. */
  async check(): Promise<void> {
    const snapshot = this.#dependencies.settings()
    const wasRaised = this.#affected.length > 0
    if (this.#compared !== snapshot.config) {
      await this.#compare(snapshot)
      this.#compared = snapshot.config
    } else if (wasRaised) this.#affected = await this.#stillOpen(this.#affected, this.#renamedAt)
    if (Date.now() - this.#renamedAt >= EXPIRES_AFTER_MS) this.#affected = []
    // A reload has a log line of its own.
    this.#report(wasRaised || snapshot.config !== this.#atStart)
  }

  stop(): void {
    this.#saved.keep()
  }

  async #compare(snapshot: Snapshot): Promise<void> {
    const now = Date.now()
    const before = await this.#saved.load()
    const naming = nextNaming(before, snapshot, now)
    const hasChanged = JSON.stringify(before?.names) !== JSON.stringify(naming.names)
    const isOpen = now - naming.renamedAt < EXPIRES_AFTER_MS
    // A sealed token is valid only under the name that it was issued for.
    const mayAffect = (hasChanged || isOpen) && !hasOnlySealedTokens(snapshot.config)
    const renamed = mayAffect ? await this.#findRenamed(snapshot, naming) : []
    this.#affected = await this.#stillOpen(renamed, isOpen ? naming.renamedAt : now)
    const isNew = hasChanged && this.#affected.some(({ until }) => until >= naming.renamedAt)
    this.#renamedAt = isNew ? now : naming.renamedAt
    this.#saved.save({ ...naming, renamedAt: this.#renamedAt })
  }

  async #findRenamed({ routes }: Snapshot, { since, observedUntil }: Naming): Promise<Affected[]> {
    const scopes = new LeasableScopes(() => routes)
    const found = new Map<string, Affected>()
    for await (const entry of this.#writes(since)) {
      const { route = '', scope: from, method, path } = entry
      const [token, until] = [parseToken(entry.token ?? ''), Date.parse(entry.until)]
      if (from === undefined || method === undefined || path === undefined) continue
      // The history has cut such a path.
      if (path.length >= MAX_SENDER || path.includes('…')) continue
      if (token === undefined || until <= (observedUntil[route] ?? 0)) continue
      const rename = findRename(routes, scopes, { method, path, scope: from })
      const key = JSON.stringify([from, rename])
      if (rename !== undefined && !found.has(key)) found.set(key, { ...rename, from, token, until })
      if (found.size === COMPARED_SCOPES) break
    }
    return [...found.values()]
  }

  /** Newest first. */
  async *#writes(since: number): AsyncGenerator<HistoryEntry> {
    let before = Number.MAX_SAFE_INTEGER
    for (let read = 0; read < COMPARED_WRITES; read += PAGE) {
      const query = { events: ['write', 'takeover'] as const, since, before, limit: PAGE }
      const page = await this.#dependencies.history.find(query)
      yield* page
      if (page.length < PAGE) return
      before = Date.parse(page.at(-1)?.at ?? '')
    }
  }

  /** Those in which an old owner would still pass. */
  async #stillOpen(affected: readonly Affected[], renamedAt: number): Promise<Affected[]> {
    const { store, history, settings } = this.#dependencies
    const markOf = async (scope: string) => (await store.read(scope))?.mark
    const scopes = new LeasableScopes(() => settings().routes)
    const later = affected.every(({ to }) => to !== undefined)
      ? []
      : await history.find({ events: OF_MARKS, since: renamedAt, limit: COMPARED_SCOPES })
    // If the new name is unknown, any later mark of the route stands for it.
    const highestOf = (route: string) =>
      highest(
        ...later
          .filter(({ scope = '' }) => scopes.someRouteOf(scope, (label) => label === route))
          .map(({ token = '' }) => parseToken(token)),
      )
    const standIns = new Map(
      unique(affected.map(({ route }) => route)).map((one) => [one, highestOf(one)]),
    )
    const open = await Promise.all(
      affected.map(async (one) => {
        // A prune may have replaced the old mark with a floor for all scopes, or a reset may have lowered it.
        const old = await markOf(one.from)
        if (old === undefined) return []
        const token = old < one.token ? old : one.token
        const mark = one.to === undefined ? standIns.get(one.route) : await markOf(one.to)
        return mark !== undefined && mark >= token ? [] : { ...one, token }
      }),
    )
    return open.flat()
  }

  #report(isLogged: boolean): void {
    const { conditions } = this.#dependencies
    const [first] = this.#affected
    if (first === undefined) {
      conditions.clear('scopesRenamed')
      return
    }
    const routes = unique(this.#affected.map(({ route }) => route))
    const count = unique(this.#affected.map(({ from }) => from)).length
    const { from, to = `another scope of the route ${first.route}`, token } = first
    const others = count === 1 ? '' : ` At least ${count} scopes are affected.`
    conditions.raise(
      'scopesRenamed',
      { event: 'scopes_renamed', routes },
      'these routes give their scopes new names, to which the old marks do not apply, so stale tokens can pass again; "fencing-proxy status" says what to do',
      {
        cause: `the routes have changed: writes that had the scope ${from} now have ${to}, where tokens below the old mark ${formatToken(token)} pass.${others}`,
        since: this.#renamedAt,
        ...(isLogged && { write: ALREADY_LOGGED }),
      },
    )
  }
}

function nextNaming(
  before: Naming | undefined,
  { config, announced }: Snapshot,
  now: number,
): Naming {
  const tokenHeader = config.token.header.toLowerCase()
  const observing = config.routes.flatMap(({ path, mode }) => (mode === 'observe' ? path : []))
  const current = { names: announced.names, tokenHeader, observing }
  // It is unknown which of the writes of an earlier release were only observed, so only the recent ones count.
  if (before === undefined)
    return {
      ...current,
      since: Math.max(0, now - EXPIRES_AFTER_MS),
      observedUntil: {},
      renamedAt: 0,
    }
  const { renamedAt } = before
  const hasExpired = now - renamedAt >= EXPIRES_AFTER_MS
  const since = Math.max(before.since, hasExpired ? renamedAt : 0)
  const observed = Object.fromEntries(before.observing.map((route) => [route, now]))
  return {
    ...current,
    since: before.tokenHeader === tokenHeader ? since : now + 1,
    observedUntil: { ...before.observedUntil, ...observed },
    renamedAt,
  }
}
