/**
 * Compares the store with the history, which outlives a deleted, replaced or restored store.
 *
 * A loss is reported until every scope in the history is protected again: its mark has reached its
 * highest token, or a resume has put the floor above that token. The record of the loss keeps one
 * such scope, so the loss does not end when the history drops its entries.
 */
import { commandLine } from '../../base/command.ts'
import type { Conditions } from '../../model/conditions.ts'
import { groupBy } from '../../base/lists.ts'
import { formatToken, parseToken } from '../../model/token.ts'
import type { Config } from '../../config/config.ts'
import { isMarker } from '../../core/store/metadata.ts'
import type { SharedStore, Store } from '../../core/store/store.ts'
import type { History, HistoryEntry, HistoryQuery } from '../history/history.ts'
import type { Recorder } from '../records/recorder.ts'
import type { LostMarks } from '../records/types.ts'
import { KeyChanges } from './key-changes.ts'
import {
  COMPARED_SCOPES,
  findTooLow,
  HISTORY_PAGE,
  LowMarks,
  OF_MARKS,
  type Expected,
} from './low-marks.ts'
import { mayBeReset, PossibleResets, type LowMark, type PossibleLoss } from './possible-resets.ts'

export interface LostMarksDependencies {
  readonly store: Store
  readonly history: History
  readonly recorder: Pick<Recorder, 'lostMarks'>
  readonly conditions: Conditions
  readonly config: () => Config
  /** Called while the store shows a loss, or a possible one. Neither ends while it rejects. */
  readonly onLoss: () => Promise<void> | undefined
}

/** A history entry whose token was the mark at the time. */
interface Use extends Expected {
  readonly until: number
  readonly isGrant: boolean
}

/** The highest token of a scope, and all its uses. */
interface Used extends Expected {
  readonly uses: readonly Use[]
}

/** Resolves to the scopes of a loss that are still unprotected. */
type Recheck = (known: LostMarks) => Promise<readonly Expected[]>

type Entry = Pick<HistoryEntry, 'event' | 'scope' | 'token' | 'until'>

/** The events that record a change of the mark. */
const OF_CHANGES = OF_MARKS.filter((event) => event !== 'write')

/**
 * With a shared store, each `status` reads up to this many marks. It picks those that this replica
 * has set last, because a restore loses the newest marks first.
 */
const SAMPLED_SCOPES = 20

const LOST =
  'the history knows higher tokens than the store, and no reset or prune explains that: marks were lost. This proxy now refuses fenced writes and grants no lease, unless store.create is always'
const POSSIBLY_LOST =
  'the history knows higher tokens than the store, and this replica cannot tell whether a reset on another machine explains that. If none does, marks were lost, so stale tokens can pass again'

/**
 * Times are ms since 1970. Calls must not overlap. The methods reject if the store or the history
 * fails.
 */
export class LostMarksCheck {
  readonly #dependencies: LostMarksDependencies
  readonly #isShared: boolean
  readonly #keyChanges: KeyChanges
  readonly #resets: PossibleResets
  readonly #startedAt = Date.now()
  #isCompared = false
  /** Whether this run's last check has found a loss, or a possible one. */
  #showsLoss = false
  /** The scopes that a known loss affects, according to the history entries from `since` on. */
  #lost: { readonly since: number; readonly recheck: Recheck } | undefined

  /** `name` tells apart the proxies that share a data directory. */
  constructor(dependencies: LostMarksDependencies, name: string) {
    const { store, history, config } = (this.#dependencies = dependencies)
    this.#isShared = config().store.type !== 'sqlite'
    this.#keyChanges = new KeyChanges(store, history, this.#isShared)
    this.#resets = new PossibleResets(history, name)
  }

  get possibleLosses(): PossibleLoss[] {
    return this.#resets.unexplained
  }

  /** Whether the store has been compared with the history of earlier runs. */
  get isCompared(): boolean {
    return this.#isCompared
  }

  /**
   * The first call compares the store with the history of earlier runs. Later calls drop the scopes
   * that are protected.
   */
  async check(): Promise<void> {
    const { config, recorder, onLoss } = this.#dependencies
    // A replica that has waited for a migration finds the key only after the comparison.
    if (config().leases !== undefined && (!this.#isCompared || recorder.lostMarks !== undefined))
      await this.#keyChanges.check(this.#startedAt)
    if (!this.#isCompared) {
      if (this.#isShared) await this.#resets.load()
      const page = { before: this.#startedAt, limit: HISTORY_PAGE }
      // The writes of unchanged owners can fill the page, but a rollback loses the last changes.
      this.#isCompared =
        (await this.#compare({ ...page, events: OF_MARKS })) &&
        (await this.#compare({ ...page, events: OF_CHANGES }))
    }
    // If the last call has failed, other replicas may have hidden the loss since.
    if (this.#showsLoss) await onLoss()
    await this.#recheck()
    // Before the recheck, the loss may be one that an earlier run has recorded on another store.
    this.#showsLoss = recorder.lostMarks !== undefined || this.possibleLosses.length > 0
    if (this.#showsLoss) await onLoss()
  }

  /**
   * Compares the last changes of marks in this replica's history with the store. Other programs can
   * change a shared store while the proxy runs.
   */
  async compareSample(): Promise<void> {
    if (!this.#isCompared) return
    await this.#compare({ events: OF_CHANGES, before: Date.now(), limit: SAMPLED_SCOPES })
  }

  stop(): void {
    this.#keyChanges.stop()
    this.#resets.stop()
  }

  /** A replica that starts during a migration refuses writes, so missing marks do no harm then. */
  async #isMigrating(): Promise<boolean> {
    if (!this.#isShared) return false
    const { sessions } = await (this.#dependencies.store as SharedStore).inspect()
    return sessions.some(isMarker)
  }

  /** Returns false if the comparison has to wait for a migration. */
  async #compare(query: HistoryQuery & { readonly before: number }): Promise<boolean> {
    const { store, history, recorder } = this.#dependencies
    // The entries from before a known loss would report it again.
    const since = Math.max(this.#keyChanges.since, (recorder.lostMarks?.at ?? 0) + 1)
    const used = usedIn(await history.find({ ...query, since }), this.#resets.judgedUntil())
    if (used.length === 0) return true
    if (await this.#isMigrating()) return false
    const low = await findTooLow(store, used.slice(0, COMPARED_SCOPES))
    if (low.length > 0) await this.#report(low.map(describeLow), query.before)
    return true
  }

  async #report(low: readonly LowMark[], at: number): Promise<void> {
    const { issueFloor } = await this.#dependencies.store.maintenance.status()
    const lost = low.filter((one) => !this.#isShared || !mayBeReset(one, issueFloor !== undefined))
    if (lost.length === 0) {
      this.#warn(this.#resets.add(low, at), POSSIBLY_LOST)
      return
    }
    this.#lost = undefined
    this.#publish(lost, at)
    this.#warn(lost, LOST)
  }

  #warn([first]: readonly { readonly scope: string }[], what: string): void {
    if (first === undefined) return
    const { log, place } = this.#dependencies.conditions
    const recovery = `"${commandLine({ name: 'status' }, place)}" has the steps that lock old owners out`
    log.warn({ event: 'store_warning', scope: first.scope }, `${what}. ${recovery}`)
  }

  async #recheck(): Promise<void> {
    const { store, recorder, config } = this.#dependencies
    await this.#resets.recheck(store, config().history.keepMs)
    const known = recorder.lostMarks
    if (known === undefined) return
    const { since } = this.#keyChanges
    if (this.#lost?.since !== since)
      this.#lost = { since, recheck: this.#listLost(since, known.at) }
    this.#publish(await this.#lost.recheck(known), known.at)
  }

  #listLost(since: number, lostAt: number): Recheck {
    const { store, history } = this.#dependencies
    const judgedUntil = this.#resets.judgedUntil()
    // The times in a shared store come from other clocks, or from a migration.
    const wasLost = ({ token, uses }: Used) =>
      !this.#isShared && uses.some((use) => use.token === token && use.until <= lostAt)
    const expect = (entries: readonly Entry[]) =>
      usedIn(entries, judgedUntil).map((used) => (wasLost(used) ? { ...used, lostAt } : used))
    const marks = new LowMarks({ store, history, since, expect })
    return async ({ scope, token }) => {
      const low = await marks.recheck()
      if (low.length > 0 || lostAt <= since) return low
      // While the history has the token, its entry decides, because a new key may have excused it.
      const query = { scope, events: OF_MARKS, before: lostAt, limit: HISTORY_PAGE }
      if ((await history.find(query)).some((entry) => entry.token === token)) return []
      const until = new Date(lostAt).toISOString()
      return findTooLow(store, expect([{ event: 'takeover', scope, token, until }]))
    }
  }

  #publish(lost: readonly Expected[], at: number): void {
    const [first] = lost
    this.#dependencies.recorder.lostMarks = first && {
      at,
      scopes: lost.length,
      scope: first.scope,
      token: formatToken(first.token),
    }
  }
}

/**
 * Groups the entries by scope, each with its highest token. The newest token would not do, because
 * a lower one may have passed after a loss. A reset explains all earlier tokens, so its time is
 * added to `judgedUntil`, and older entries are skipped. `entries` must be sorted newest first.
 */
function usedIn(entries: readonly Entry[], judgedUntil: Map<string, number>): Used[] {
  const uses: Use[] = []
  for (const { event, scope, token: text = '', until: time } of entries) {
    const [token, until] = [parseToken(text), Date.parse(time)]
    if (scope === undefined || token === undefined) continue
    if (until <= (judgedUntil.get(scope) ?? 0)) continue
    uses.push({ scope, token, until, isGrant: event === 'lease_granted' })
    if (event === 'reset_by_hand') judgedUntil.set(scope, until)
  }
  return groupBy(uses, ({ scope }) => scope).map((ofScope) => {
    const { scope, token } = ofScope.reduce((a, b) => (b.token > a.token ? b : a))
    return { scope, token, uses: ofScope }
  })
}

function describeLow({ scope, token, uses, stored }: Used & Pick<LowMark, 'stored'>): LowMark {
  const higher = uses.filter((use) => stored === undefined || use.token > stored.mark)
  const usedAt = Math.max(...higher.map(({ until }) => until))
  return { scope, token, stored, usedAt, isBelowGrant: higher.some(({ isGrant }) => isGrant) }
}
