/**
 * Marks belong to names. So after a change of the routes, this raises each new scope to the mark of
 * the scope that it replaces. Writes on the changed routes are held until then.
 *
 * A replica knows only the writes in its own history, so it raises twice:
 * 1. Before it announces its new names. From then on, other replicas admit writes under them.
 * 2. When no other replica or earlier run uses the old names, because the old marks can rise until
 *    then.
 *
 * Then it saves the routes. Later starts and reloads compare with those, so they raise nothing
 * again, and do not undo a `reset` or a prune.
 */
import { createHash } from 'node:crypto'
import { within, type Clock } from '../base/clock.ts'
import { unique } from '../base/lists.ts'
import type { Naming } from '../model/scope-naming.ts'
import type { Config } from '../config/config.ts'
import type { Replica } from '../core/fence/replica/replica.ts'
import type { Hold } from '../model/hold.ts'
import type { LeasableScopes } from '../core/routing/leasable.ts'
import { StoreError } from '../core/store/store.ts'
import { EndedHistoryError, HistoryError, type History } from '../evidence/history/history.ts'
import { findRenamedScopes } from '../evidence/marks/renamed-scopes.ts'
import {
  changedRoutes,
  nextSavedRoutes,
  SAVED_ROUTES,
  type SavedRoutes,
} from '../evidence/marks/saved-routes.ts'
import { SavedState, stateNameOf } from '../evidence/marks/saved-state.ts'
import { listUnraised, UnraisedScopes } from '../evidence/marks/unraised-scopes.ts'
import type { MarkedRename, Rename } from '../evidence/routes/rename.ts'
import { REFUSALS } from '../http/problems.ts'
import { raiseRenamed, type RaiseDependencies } from './raise-renamed.ts'
import type { Snapshot } from './settings.ts'
import { UnrecordedWrites, type UnrecordedDependencies } from './unrecorded-writes.ts'

interface Dependencies extends RaiseDependencies, UnrecordedDependencies {
  readonly settings: () => Snapshot
  readonly replica: Replica
  readonly scopes: LeasableScopes
  readonly history: History
  readonly clock: Clock
}

/** If one search of the history takes this long, with its retries, writes are no longer held. */
export const HISTORY_WAIT_MS = 30_000

/** The same for loading the saved routes. It is short, because unchanged routes wait too. */
const LOAD_WAIT_MS = 3_000

/** Ends the name of the saved routes. The rest of it changes with the store's type or `listen`. */
const SUFFIX = ' routes'

const RETRY_MS = 500
const POLL_MS = 50

export class MarkTransfer {
  readonly unrecorded: UnrecordedWrites
  readonly #dependencies: Dependencies
  readonly #saved: SavedState<SavedRoutes>
  readonly #unraised: UnraisedScopes
  /** The last routes whose scopes have their marks. Undefined until they are loaded. */
  #before: SavedRoutes | undefined
  /** Caches the enforcing routes of a configuration that differ from `#before`. */
  #held: { readonly config: Config; readonly labels: ReadonlySet<string> } | undefined
  /** Transfers run one at a time. */
  #last = Promise.resolve()
  #isHistoryLost = false
  #isStoreFailing = false
  readonly #stopped = new AbortController()
  readonly #timers = new Set<() => void>()
  #wake: () => void = () => undefined
  /** Resolves when a held write or an announcement should check again. */
  #woken = new Promise<void>((resolve) => (this.#wake = resolve))

  constructor(dependencies: Dependencies) {
    const { history, settings } = (this.#dependencies = dependencies)
    this.#saved = new SavedState(history, stateNameOf(settings().config) + SUFFIX, SAVED_ROUTES)
    this.unrecorded = new UnrecordedWrites(dependencies, this.#saved, SUFFIX)
    this.#unraised = new UnraisedScopes(dependencies)
    // Such a history has no writes of earlier runs.
    if (history.records === undefined) this.#setBefore(nextSavedRoutes(undefined, settings(), 0))
  }

  /** The hold on a write to these routes, if their scopes may still lack their marks. */
  holdOf(routes: readonly string[]): Hold | undefined {
    const held = this.#heldRoutes()
    if (held.size === 0 || this.#isHistoryLost) return undefined
    if (!routes.some((route) => held.has(route))) return undefined
    const { replica, clock, settings } = this.#dependencies
    if (this.#isStoreFailing || !replica.isValid || this.#stopped.signal.aborted) return UNAVAILABLE
    return {
      whenReleased: (limitMs) =>
        within(clock, Math.min(limitMs, settings().fence.commitTimeoutMs), this.#woken),
      refusal: 'unavailable',
      detail: this.#before === undefined ? LOADING : RAISING,
    }
  }

  holdOfGrants(): Hold | undefined {
    return this.holdOf([...this.#heldRoutes()])
  }

  /** Begins the first transfer, as soon as the session has announced the names. */
  start(sessionOpened: Promise<void>): void {
    const settings = this.#dependencies.settings()
    void this.unrecorded.note()
    this.#last = sessionOpened.then(() => this.#transfer(settings, () => Promise.resolve()))
  }

  /**
   * Like `Replica.announce`, but raises the new scopes before it announces `names`. Call it with
   * those after each reload, once the writes under the old names have ended.
   */
  async announce(naming: Partial<Naming>): Promise<void> {
    const { replica, settings } = this.#dependencies
    if (naming.unfenced !== undefined) void this.unrecorded.note()
    if (naming.names === undefined) return replica.announce(naming)
    const current = settings()
    let announced: Promise<void> | undefined
    const announce = () => (announced ??= replica.announce(naming))
    const isDue = () => announced !== undefined || this.#isHistoryLost
    this.#last = this.#last.then(() => this.#transfer(current, announce))
    if (current.config.leases === undefined) while (!isDue()) await this.#woken
    await announce()
  }

  /** Call it before the fence and the history close. An unfinished transfer never continues. */
  stop(): void {
    this.#stopped.abort()
    for (const cancel of this.#timers) cancel()
    this.#saved.keep()
    this.#wakeAll()
  }

  async #transfer(settings: Snapshot, announce: () => Promise<void>): Promise<void> {
    const before = this.#before ?? (await this.#load(settings))
    const next = nextSavedRoutes(before, settings, Date.now())
    const renames = await this.#findRenames(settings, before, next)
    const change = idOfChange(before, next)
    if (renames.length > 0) await this.#raise(renames, change)
    const announced = announce()
    this.#wakeAll()
    if (renames.length > 0) {
      await announced
      // If a reload comes first, its transfer begins again from the same earlier routes.
      if (!(await this.#whenAgreed(settings, renames))) return
      next.unraised.push(...listUnraised(await this.#raise(renames, change), Date.now()))
    }
    this.#saved.save(next)
    this.#unraised.report(next.unraised)
    this.#dependencies.conditions.clear('renamesUnchecked')
    this.#setBefore(next)
  }

  /** If no routes were saved, nothing shows a rename, so the present ones count as unchanged. */
  async #load(settings: Snapshot): Promise<SavedRoutes> {
    const { saved, isOwed } = await this.#fromHistory(LOAD_WAIT_MS, () => this.unrecorded.load())
    if (isOwed) await this.unrecorded.beginWait()
    const before = saved ?? nextSavedRoutes(undefined, settings, 0)
    this.#setBefore(before)
    return before
  }

  async #findRenames(
    settings: Snapshot,
    before: SavedRoutes,
    next: SavedRoutes,
  ): Promise<Rename[]> {
    const { history, clock } = this.#dependencies
    const labels = changedRoutes(before, settings)
    if (labels.size === 0) return []
    // The last write is added to the history just after it has ended.
    await new Promise<void>((resolve) => clock.afterReading(resolve))
    const find: History['find'] = (query) =>
      this.#fromHistory(HISTORY_WAIT_MS, () => history.find(query))
    return findRenamedScopes({ find, settings, labels, before, next })
  }

  /** Resolves to true when no other session uses the old names, or to false after a reload. */
  async #whenAgreed({ config }: Snapshot, renames: readonly Rename[]): Promise<boolean> {
    const { replica, settings } = this.#dependencies
    const labels = unique(renames.map(({ route }) => route.label))
    while (settings().config === config) {
      if (replica.isValid && !labels.some((label) => replica.disputes(label))) return true
      await this.#pause(POLL_MS)
    }
    return false
  }

  /** Retries until the store has recorded every raise. */
  async #raise(renames: readonly Rename[], change: string): Promise<MarkedRename[]> {
    for (;;) {
      try {
        const marked = await raiseRenamed(this.#dependencies, renames, change, this.#stopped.signal)
        this.#isStoreFailing = false
        if (!this.#stopped.signal.aborted) return marked
      } catch (error) {
        if (!(error instanceof StoreError)) throw error
        this.#isStoreFailing = true
        this.#wakeAll()
      }
      await this.#pause(RETRY_MS)
    }
  }

  /** Retries until `read` succeeds. If that takes `limitMs`, the holds end meanwhile. */
  async #fromHistory<T>(limitMs: number, read: () => Promise<T>): Promise<T> {
    let why = 'it does not respond'
    const cancel = this.#after(limitMs, () => this.#stopHolding(why))
    for (;;) {
      try {
        const result = await read()
        cancel()
        return result
      } catch (error) {
        if (!(error instanceof HistoryError)) throw error
        why = error.message
        if (error instanceof EndedHistoryError) this.#stopHolding(why)
        await this.#pause(RETRY_MS)
      }
    }
  }

  #stopHolding(why: string): void {
    const { conditions, settings } = this.#dependencies
    if (this.#isHistoryLost || this.#stopped.signal.aborted) return
    this.#isHistoryLost = true
    this.#wakeAll()
    if (settings().config.leases !== undefined) return
    conditions.raise(
      'renamesUnchecked',
      { event: 'history_warning' },
      `the history cannot be read (${why}), so writes no longer wait for it. If a change of the routes has renamed scopes, stale tokens can pass there`,
    )
  }

  #heldRoutes(): ReadonlySet<string> {
    const settings = this.#dependencies.settings()
    const { config } = settings
    if (this.#held?.config === config) return this.#held.labels
    const changed = changedRoutes(this.#before, settings)
    const enforcing = config.routes.flatMap(({ path, mode }) => (mode === 'enforce' ? path : []))
    this.#held = { config, labels: new Set(enforcing.filter((label) => changed.has(label))) }
    return this.#held.labels
  }

  #setBefore(before: SavedRoutes): void {
    this.#isHistoryLost = false
    this.#before = before
    this.#held = undefined
    this.#wakeAll()
  }

  #wakeAll(): void {
    this.#wake()
    this.#woken = new Promise((resolve) => (this.#wake = resolve))
  }

  #pause(ms: number): Promise<void> {
    return new Promise((resolve) => this.#after(ms, resolve))
  }

  /** Like `Clock.after`, but never calls `then` after a stop. */
  #after(ms: number, then: () => void): () => void {
    if (this.#stopped.signal.aborted) return () => undefined
    const cancelTimer = this.#dependencies.clock.after(ms, () => {
      cancel()
      then()
    })
    const cancel = () => {
      cancelTimer()
      this.#timers.delete(cancel)
    }
    this.#timers.add(cancel)
    return cancel
  }
}

function idOfChange(before: SavedRoutes, next: SavedRoutes): string {
  const names = JSON.stringify([before.names, next.names])
  return createHash('sha256').update(names).digest('base64url').slice(0, 12)
}

const LOADING =
  'This replica has not yet read from its history whether the routes have changed. Nothing was forwarded. Try again.'

const RAISING =
  'This route has changed, and the proxy has not yet raised its scopes to the marks of the old ones. Nothing was forwarded. Try again.'

const UNAVAILABLE: Hold = {
  whenReleased: undefined,
  refusal: 'unavailable',
  detail: REFUSALS.unavailable.detail,
}
