import { setTimeout as sleep } from 'node:timers/promises'
import { formatDuration } from '../../../base/duration.ts'
import { ignoredParameters } from '../../../config/postgres-parameters.ts'
import { maxSilenceMsOf } from '../../../core/store/metadata.ts'
import { explain, toStoreError } from '../../postgres/errors.ts'
import { findLegacyDatabase, openLegacyDatabase, type LegacyDatabase } from './database.ts'
import { loginAtAny } from '../../postgres/login.ts'
import { isMerged, Merge } from './merge.ts'
import { prepareSession } from '../../postgres/session.ts'
import {
  formatDatabase,
  readEndpoints,
  type Endpoint,
  type PostgresSettings,
} from '../../postgres/settings.ts'
import { StoreError, type StoreEvents } from '../../../core/store/store.ts'

/** How long a caller waits for a check in progress. */
const WAIT_MS = 5_000
const POLL_MS = 250
const QUERY_TIMEOUT = { query_timeout: '30000' }
/** The interval between checks doubles from the first value to the second. */
const RECHECK_MS = 1_000
const MAX_RECHECK_MS = 300_000

const STILL_COLLECTING =
  'PostgreSQL: still collecting the marks that an earlier release may have kept in another database'
const OPT_OUT =
  'If this fence never used it, write host, port and database as postgres://user@host:port/database, with no parameter that overrides them'

/**
 * Keeps the store closed until it has the marks of the legacy database (database.ts). With most
 * settings there is no such database, and the gate opens without a connection.
 *
 * A legacy database that is absent or inaccessible does not block a new installation. It is checked
 * again in the background, and the gate closes if a fence appears there.
 *
 * A database that only later releases have used may belong to another fence. It is not merged, and
 * the gate stays closed.
 *
 * The gate reads the settings before any connection does, so it also warns of parameters that have
 * no effect.
 */
export class UpgradeGate {
  readonly #settings: PostgresSettings
  readonly #warn: StoreEvents['warned']
  #isOpen = false
  #check: { readonly done: Promise<void>; readonly abort: AbortController } | undefined
  /** Why the check in progress cannot finish yet. */
  #obstacle: StoreError | undefined
  readonly #waiting = new Set<(error: StoreError) => void>()
  #recheck: NodeJS.Timeout | undefined
  #recheckMs = RECHECK_MS
  #isStopped = false

  constructor(settings: PostgresSettings, warn: StoreEvents['warned']) {
    this.#settings = settings
    this.#warn = warn
  }

  get isOpen(): boolean {
    return this.#isOpen
  }

  /**
   * Resolves when the store may be used. Rejects with a `StoreError` that says why it may not yet.
   */
  async wait(): Promise<void> {
    if (this.#isStopped) throw new StoreError('the store is closed')
    if (this.#obstacle !== undefined) throw this.#obstacle
    await new Promise<void>((resolve, reject) => {
      const slow = () => reject(new StoreError(STILL_COLLECTING))
      const timer = setTimeout(slow, WAIT_MS).unref()
      this.#waiting.add(reject)
      void this.#start()
        .then(resolve, reject)
        .finally(() => clearTimeout(timer))
    })
  }

  stop(): void {
    this.#isStopped = true
    clearTimeout(this.#recheck)
    this.#check?.abort.abort()
  }

  #start(): Promise<void> {
    if (this.#check === undefined) {
      const abort = new AbortController()
      this.#check = { abort, done: this.#run(abort) }
    }
    return this.#check.done
  }

  async #run(abort: AbortController): Promise<void> {
    let isFinal = false
    try {
      const endpoints = await readEndpoints(this.#settings)
      const ignored = ignoredParameters(endpoints[0]?.parameters ?? {}).join(', ')
      if (ignored) this.#warn(`these PostgreSQL parameters have no effect: ${ignored}`)
      const legacy = await findLegacyDatabase(this.#settings, endpoints)
      isFinal = legacy === undefined || (await this.#import(legacy, endpoints, abort.signal))
      this.#isOpen = true
    } catch (error) {
      throw toStoreError(error)
    } finally {
      abort.abort()
      this.#check = undefined
      this.#obstacle = undefined
      this.#waiting.clear()
      if (this.#isOpen && !isFinal && !this.#isStopped) this.#scheduleRecheck()
    }
  }

  #scheduleRecheck(): void {
    // A recheck that finds a fence closes the gate. If it then fails, the next caller of `wait`
    // checks again and gets the error.
    const recheck = () => void this.#start().catch(() => undefined)
    this.#recheck = setTimeout(recheck, this.#recheckMs).unref()
    this.#recheckMs = Math.min(2 * this.#recheckMs, MAX_RECHECK_MS)
  }

  /**
   * Merges the fence of the legacy database, if it has one. Returns false if no fence was found, in
   * which case the caller checks again later.
   */
  async #import(
    legacy: LegacyDatabase,
    endpoints: readonly Endpoint[],
    signal: AbortSignal,
  ): Promise<boolean> {
    const { schema } = this.#settings
    const [from, to] = [formatDatabase(legacy.endpoints), formatDatabase(endpoints)]
    const context = `an earlier release read these settings as the database ${from}, not ${to}`
    const target = await loginAtAny(limited(endpoints), { signal }, async (client) => {
      await prepareSession(client, this.#settings)
      return client
    })
    if (await isMerged(target, schema, from)) return true
    try {
      const limitedLegacy = { ...legacy, endpoints: limited(legacy.endpoints) }
      const source = await openLegacyDatabase(limitedLegacy, schema, target, signal)
      if (source.state === 'inaccessible') {
        this.#warn(
          `${context}. If it kept marks there, they are missing until access is restored: ${source.reason}. ${OPT_OUT}`,
          false,
        )
      }
      if (source.state !== 'found') return false
      const merge = new Merge(source.client, target, schema, from)
      if (await merge.isSameDatabase()) return true
      this.#isOpen = false
      await this.#retireWhenUnused(merge, from, to, context, signal)
      this.#obstacle = undefined
      const marks = await merge.copyMarks()
      await merge.finish()
      this.#warn(
        `${context}. Its marks (${marks}) and leases were carried over, and its schema ${schema} is retired`,
      )
      return true
    } catch (cause) {
      throw new StoreError(
        `${context}. Its marks cannot be carried over: ${explain(cause)}. ${OPT_OUT}`,
        { cause },
      )
    }
  }

  /**
   * Waits until no session uses the legacy database, and then retires its schema. As among
   * replicas, a session stops counting when it ends, or has been silent for the time that it
   * declared.
   */
  async #retireWhenUnused(
    merge: Merge,
    from: string,
    to: string,
    context: string,
    signal: AbortSignal,
  ): Promise<void> {
    let seen = ''
    let since = 0
    for (;;) {
      const sessions = await merge.openSessions()
      const state = JSON.stringify(sessions)
      if (state !== seen) [seen, since] = [state, performance.now()]
      const silenceMs = Math.max(0, ...sessions.map(({ about }) => maxSilenceMsOf(about)))
      if (await merge.hasOnlyLaterSessions()) {
        this.#refuse(describeOtherFence(from))
      } else if (performance.now() - since < silenceMs) {
        this.#refuse(
          `${context}, and replicas still use it. Stop them all. Their marks are then carried over: at once, or ${formatDuration(silenceMs)} after a crash. ${OPT_OUT}`,
        )
      } else if (await merge.retire(sessions, to)) return
      await sleep(POLL_MS, undefined, { signal })
    }
  }

  #refuse(reason: string): void {
    this.#obstacle = new StoreError(reason)
    for (const reject of this.#waiting) reject(this.#obstacle)
  }
}

/** The message is short, because `status` truncates long errors. */
function describeOtherFence(from: string): string {
  return `these settings are ambiguous: 0.1.0 read them as the database ${from}, which later releases use. If its marks belong to this fence, put that database in the URL's path. Otherwise put the intended one there. Remove what overrides the URL, such as ?dbname=`
}

/**
 * Gives each query a time limit, so that a lost connection cannot keep the gate closed for ever.
 */
function limited(endpoints: readonly Endpoint[]): Endpoint[] {
  return endpoints.map((each) => ({
    ...each,
    parameters: { ...each.parameters, ...QUERY_TIMEOUT },
  }))
}
