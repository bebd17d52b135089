import { codeOf } from '../../base/errors.ts'
import { readingWord } from '../../base/methods.ts'
import type { Outcome } from '../../base/outcome.ts'
import type { Client, Sender } from '../../base/sender.ts'
import type { SettleRule } from '../../base/settle.ts'
import { ownCopy } from '../../base/text.ts'
import type { RequestHeaders } from '../../http/headers.ts'
import { REFUSALS } from '../../http/problems.ts'
import { readablePath } from '../../http/target.ts'
import { DeclaredNames } from './names.ts'
import { PassedRequests, requestKey } from './passed.ts'
import { reclassify, matchText, type RecordSettings } from './reclassify.ts'
import {
  addAnswers,
  addEarlier,
  addSlowWrite,
  continueStreak,
  countResult,
  createRouteRecord,
  extendStreak,
  isSlowest,
} from './route-record.ts'
import { routeKey, RefusalTable } from './refusal-table.ts'
import {
  CHECK_FAILED,
  DAY_MS,
  LISTED_MS,
  NIGHTLY_MS,
  NO_ROUTE,
  OVERLAPPED,
  STALE,
  type Example,
  type Disposition,
  type LeaseRecord,
  type LostMarks,
  type Records,
  type RouteKey,
  type RouteRecord,
  type RefusalGroup,
  type Streak,
} from './types.ts'

/** A request, with what has become of it. */
export interface RecordedWrite {
  readonly method: string
  readonly target: string
  readonly headers: RequestHeaders
  readonly isUpgrade: boolean
  /** Undefined without a route. */
  readonly rules: { readonly mode: string; readonly settle: SettleRule } | undefined
  /** Undefined if there was no exchange with the upstream. */
  readonly outcome?: Outcome | undefined
  /** From its last byte to the end of the response. Undefined if it did not wait for the upstream. */
  readonly upstreamMs?: number | undefined
}

/** See `Example` for `proxy`. */
type Describe<Write> = (write: Write) => Sender & Pick<Example, 'proxy'>

/** Further routes with writes share one record. */
export const MAX_ROUTE_RECORDS = 500
export const OTHER_ROUTES = 'others'

export const MAX_USER_AGENT = 120

const MAX_PATH = 300
const MAX_LEASE_SENDERS = 5

/** These are failures of the upstream. */
const FAILED: ReadonlySet<string> = new Set(['unreachable', 'unknown'])

/**
 * Keeps a bounded record of all writes. Unlike the history, it drops nothing in a flood. It draws no conclusion:
 * `src/admin/findings/` does that.
 *
 * An ordinary enforced write only updates counters and times. Its sender is described only if the write is the
 * slowest of its hour.
 */
export class Recorder<Write extends RecordedWrite = RecordedWrite> {
  /** Whether there is something new to store. */
  hasChanged = false
  /** Updated only together with `record`, which sets `hasChanged`. */
  readonly names = new DeclaredNames()
  readonly #settings: () => RecordSettings
  readonly #describe: Describe<Write>
  readonly #now: () => number
  /** By label. */
  readonly #fencing = new Map<string, RouteRecord>()
  readonly #passing = new Map<string, RouteRecord>()
  readonly #refusals = new RefusalTable()
  readonly #passed = new PassedRequests(() => this.#refusals.all())
  readonly #readsWithToken = new Set<string>()
  #since: number
  #upstream: string
  #unreachable: Streak | undefined
  #hasResponded = false
  #leases: LeaseRecord = { lastValidAt: 0, refusals: undefined, senders: [] }
  #lostMarks: LostMarks | undefined

  constructor(
    settings: () => RecordSettings,
    describe: Describe<Write>,
    now: () => number = () => Date.now(),
  ) {
    this.#settings = settings
    this.#describe = describe
    this.#now = now
    this.#since = now()
    this.#upstream = settings().upstream
  }

  /**
   * Call it once for each write. `result` is what the fence has decided, or would have. `settings` are those that the
   * write began with.
   */
  record(
    write: Write,
    route: string,
    result: string,
    disposition: Disposition,
    settings: RecordSettings,
  ): void {
    const now = this.#now()
    const record = this.#recordOf(route, write.rules?.mode === 'pass', now)
    this.hasChanged = true
    record.until = now
    countResult(record, result, 1)
    if (disposition === 'observed') record.observed++
    const word = readingWord(write.method, write.target)
    if (word !== undefined && write.headers.has(settings.tokenHeader))
      this.#readsWithToken.add(word)
    if (disposition !== 'fenced' && isRefusal(result)) {
      this.#addRefusal(record, result, disposition, write, settings)
      if (disposition === 'refused' && !STALE.has(result))
        record.refusals = extendStreak(record.refusals, result, now)
    }
    const { outcome } = write
    if (outcome === undefined || outcome.kind === 'unsent') return
    record.lastForwardedAt = now
    record.refusals = undefined
    if (this.#isCurrentUpstream(settings)) recordOutcome(record, outcome, disposition, now)
    if (disposition === 'observed' && result === 'accepted')
      this.#recordPassing(record, write, outcome, settings, now)
    // The time limits of a fenced route do not apply to the writes that it lets pass.
    if (disposition !== 'passed' || record.mode === 'pass')
      this.#recordTimes(record, write, outcome, settings, now)
  }

  /** An observed write was still open when a newer owner's write began. */
  recordOverlap(write: Write, route: string, settings: RecordSettings): void {
    const record = this.#recordOf(route, false, this.#now())
    this.hasChanged = true
    this.#addRefusal(record, OVERLAPPED, 'observed', write, settings)
  }

  /** Call it after each exchange with the upstream, also for reads. */
  recordExchange(outcome: Outcome, settings: RecordSettings): void {
    if (!this.#isCurrentUpstream(settings)) return
    if (outcome.kind === 'responded') {
      this.#hasResponded = true
      if (this.#unreachable === undefined) return
      this.#unreachable = undefined
      this.hasChanged = true
    } else if (outcome.why === 'unreachable') {
      this.#unreachable = extendStreak(this.#unreachable, describeCause(outcome.cause), this.#now())
      this.hasChanged = true
    }
  }

  /** A request for a lease was valid and permitted, whether or not the scope was free. */
  recordValidLeaseRequest(): void {
    this.#leases = { lastValidAt: this.#now(), refusals: undefined, senders: [] }
    this.hasChanged = true
  }

  recordRefusedLeaseRequest(reason: string, { client, remote }: Client): void {
    const leases = this.#leases
    leases.refusals = extendStreak(leases.refusals, reason, this.#now())
    leases.senders = firstSenders([...leases.senders, client ?? remote])
    this.hasChanged = true
  }

  get lostMarks(): LostMarks | undefined {
    return this.#lostMarks
  }

  set lostMarks(lost: LostMarks | undefined) {
    this.#lostMarks = lost
    this.hasChanged = true
  }

  /** A copy of the records, under the current settings. */
  read(): Records {
    this.follow()
    const routes = new Map(this.#records.map((one) => [routeKey(one), structuredClone(one)]))
    for (const group of this.#refusals.all()) routes.get(routeKey(group))?.rows.push({ ...group })
    return {
      since: this.#since,
      upstream: this.#upstream,
      routes: [...routes.values()],
      unreachable: this.#unreachable,
      leases: { ...this.#leases },
      lostMarks: this.#lostMarks,
      readsWithToken: [...this.#readsWithToken],
      passed: this.#passed.read(this.#now()),
      names: this.names.read(this.#now()),
    }
  }

  /** Adds the records of an earlier run. This one may have seen writes already. */
  restore(earlier: Records): void {
    if (earlier.upstream !== this.#upstream) {
      earlier.unreachable = undefined
      earlier.routes.forEach(forgetUpstream)
    }
    this.#since = Math.min(this.#since, earlier.since)
    this.#unreachable = continueStreak(earlier.unreachable, this.#unreachable, this.#hasResponded)
    this.#lostMarks ??= earlier.lostMarks
    for (const word of earlier.readsWithToken ?? []) this.#readsWithToken.add(word)
    if (earlier.names !== undefined) this.names.restore(earlier.names)
    if (this.#leases.lastValidAt === 0) {
      const { refusals, senders } = this.#leases
      this.#leases = {
        lastValidAt: earlier.leases.lastValidAt,
        refusals: continueStreak(earlier.leases.refusals, refusals, false),
        senders: firstSenders([...earlier.leases.senders, ...senders]),
      }
    }
    // The earlier groups come first, because a full table keeps its oldest groups.
    const later = this.#refusals.take()
    for (const one of earlier.routes) {
      this.#followMode(one)
      const record = this.#recordOf(one.route, one.isPass, one.until)
      addEarlier(record, one)
      // The route may have found no room in this run.
      for (const group of one.rows)
        this.#refusals.add({ ...group, route: record.route, isPass: record.isPass })
    }
    for (const group of later) this.#refusals.add(group)
    for (const [key, at] of earlier.passed ?? []) this.#passed.add(key, at)
    this.follow()
  }

  /** Applies the current settings, and frees the room of old groups. Call it after a reload. */
  follow(): void {
    const settings = this.#settings()
    const now = this.#now()
    if (settings.upstream !== this.#upstream) {
      this.#upstream = settings.upstream
      this.#unreachable = undefined
      this.#records.forEach(forgetUpstream)
    }
    const isOld = (group: RefusalGroup) =>
      now - group.until > (this.#refusals.isFull(group) ? NIGHTLY_MS : LISTED_MS)
    const old = new Set(this.#refusals.all().filter(isOld))
    for (const group of this.#refusals.take()) {
      const reclassified = this.#reclassify(group, settings)
      if (reclassified === undefined) continue
      this.#refusals.add(old.has(group) ? { ...reclassified, rest: 'senders' } : reclassified)
    }
    for (const record of this.#records) {
      this.#followMode(record)
      if (record.mode === undefined && now - record.until > NIGHTLY_MS)
        this.#recordsOf(record.isPass).delete(record.route)
    }
  }

  /** The counts follow the group, so that a route's groups are always among its writes. */
  #reclassify(group: RefusalGroup, settings: RecordSettings): RefusalGroup | undefined {
    if (group.route === OTHER_ROUTES) return group
    const reclassified = reclassify(group, settings)
    if (reclassified === group) return group
    this.hasChanged = true
    this.#count(group, -group.count).refusals = undefined
    if (reclassified === undefined) return undefined
    return { ...reclassified, route: this.#count(reclassified, reclassified.count).route }
  }

  #count(group: RefusalGroup, count: number): RouteRecord {
    const record = this.#recordOf(group.route, group.isPass, group.until)
    if (group.reason === OVERLAPPED) return record
    countResult(record, group.reason, count)
    if (group.handling === 'observed') record.observed = Math.max(0, record.observed + count)
    record.since = Math.min(record.since, group.since)
    record.until = Math.max(record.until, group.until)
    return record
  }

  #followMode(record: RouteRecord): void {
    const mode = this.#modeOf(record)
    if (mode === record.mode) return
    record.mode = mode
    record.refusals = undefined
    if (mode !== 'enforce') record.lastFencedAt = 0
  }

  /** A request can outlast the reload that has replaced its upstream. */
  #isCurrentUpstream({ upstream }: RecordSettings): boolean {
    return upstream === this.#upstream
  }

  #modeOf(key: RouteKey): RouteRecord['mode'] {
    return this.#settings().modeOf(key)
  }

  get #records(): RouteRecord[] {
    return [...this.#fencing.values(), ...this.#passing.values()]
  }

  #recordsOf(isPass: boolean): Map<string, RouteRecord> {
    return isPass ? this.#passing : this.#fencing
  }

  #recordOf(route: string, isPass: boolean, now: number): RouteRecord {
    const records = this.#recordsOf(isPass)
    const known = records.get(route)
    if (known !== undefined) return known
    const isFull = this.#fencing.size + this.#passing.size >= MAX_ROUTE_RECORDS
    if (isFull && route !== OTHER_ROUTES && route !== NO_ROUTE)
      return this.#recordOf(OTHER_ROUTES, isPass, now)
    const key = { route, isPass }
    const record = createRouteRecord(key, this.#modeOf(key), now)
    records.set(route, record)
    return record
  }

  #addRefusal(
    { route, isPass }: RouteKey,
    reason: string,
    disposition: RefusalGroup['handling'],
    write: Write,
    settings: RecordSettings,
  ): void {
    const now = this.#now()
    const group = {
      route,
      isPass,
      reason,
      handling: disposition,
      rest: undefined,
      example: this.#exampleOf(write, settings),
      placement: '',
      count: 1,
      since: now,
      until: now,
    }
    this.#refusals.add(group, () => {
      const example = withOwnTexts(group.example)
      return { ...group, example, placement: matchText(settings, example) }
    })
  }

  /** Enforcing would have passed this observed write. */
  #recordPassing(
    record: RouteRecord,
    write: Write,
    outcome: Outcome,
    settings: RecordSettings,
    at: number,
  ): void {
    this.#passed.add(requestKey(this.#exampleOf(write, settings)), at)
    if (outcome.kind === 'responded' && this.#isCurrentUpstream(settings))
      record.answers = addAnswers(record.answers, { count: 1, best: outcome.status })
  }

  #recordTimes(
    record: RouteRecord,
    write: Write,
    outcome: Outcome,
    settings: RecordSettings,
    at: number,
  ): void {
    const durationMs = write.upstreamMs
    if (durationMs === undefined) return
    const settle = write.rules?.settle
    const hasSettle = settle?.isConfigured === true
    if (isSlowest(record.slowest, durationMs, at)) {
      const example = this.#timedExampleOf(write, settings)
      record.slowest = addSlowWrite(record.slowest, { example, at, durationMs })
    }
    if (hasSettle && durationMs > settle.afterEndMs && isSlowest(record.overdue, durationMs, at)) {
      const example = this.#timedExampleOf(write, settings)
      record.overdue = addSlowWrite(record.overdue, { example, at, durationMs })
    }
    if (outcome.kind !== 'responded') {
      if (outcome.why !== 'timeout') return
      if (hasSettle && record.timeout !== undefined && at - record.timeout.at < DAY_MS) return
      const example = this.#timedExampleOf(write, settings)
      record.timeout = { example, at, durationMs, limitMs: settings.responseTimeoutMs }
    } else if (outcome.status === 202 || outcome.status === 504) {
      this.#recordUnfinished(record, write, outcome.status, settings, at)
    }
  }

  #recordUnfinished(
    { unfinished }: RouteRecord,
    write: Write,
    status: number,
    settings: RecordSettings,
    at: number,
  ): void {
    const known = unfinished.find((one) => one.status === status)
    // Some APIs respond to every write with 202, and describing each would cost too much.
    if (known === undefined)
      unfinished.push({ example: this.#timedExampleOf(write, settings), at, status })
    else known.at = at
  }

  #timedExampleOf(write: Write, settings: RecordSettings): Example {
    const example = withOwnTexts(this.#exampleOf(write, settings))
    const [destination] = write.headers.all('destination')
    if (destination === undefined) return example
    return { ...example, destination: shorten(readablePath(destination)) }
  }

  #exampleOf(write: Write, { tokenHeader }: RecordSettings): Example {
    const { method, path, client, remote, proxy } = this.#describe(write)
    const [userAgent] = write.headers.all('user-agent')
    return {
      method,
      path: path.slice(0, MAX_PATH),
      isUpgrade: write.isUpgrade,
      hasToken: write.headers.has(tokenHeader),
      sender: client ?? remote,
      ...(userAgent && { userAgent: userAgent.slice(0, MAX_USER_AGENT) }),
      ...(proxy && { proxy }),
    }
  }
}

function isRefusal(result: string): boolean {
  return result === CHECK_FAILED || (result in REFUSALS && !FAILED.has(result))
}

function withOwnTexts(example: Example): Example {
  const { path, userAgent } = example
  return { ...example, path: shorten(path), ...(userAgent && { userAgent: ownCopy(userAgent) }) }
}

function shorten(text: string): string {
  return ownCopy(text.slice(0, MAX_PATH))
}

function describeCause(cause: Error | undefined): string {
  if (cause === undefined) return 'no connection in time'
  // If a name has several addresses, Node's error has only a code.
  return cause.message === '' ? (codeOf(cause) ?? cause.name) : shorten(cause.message)
}

/** A write that its client or a takeover has interrupted is neither a success nor a failure. */
function recordOutcome(
  record: RouteRecord,
  outcome: Exclude<Outcome, { kind: 'unsent' }>,
  disposition: Disposition,
  now: number,
): void {
  if (outcome.kind === 'responded' && outcome.status < 500) {
    record.lastSuccessAt = now
    record.failures = undefined
    if (disposition !== 'fenced') return
    record.fenced++
    record.lastFencedAt = now
    return
  }
  if (outcome.kind === 'unknown' && outcome.why !== 'reset' && outcome.why !== 'timeout') return
  const reason = outcome.kind === 'responded' ? String(outcome.status) : outcome.why
  record.lastFailureAt = now
  record.failures = extendStreak(record.failures, reason, now)
}

/** What one upstream has done says nothing about another. */
function forgetUpstream(record: RouteRecord): void {
  record.failures = undefined
  record.answers = undefined
  record.lastFencedAt = 0
}

function firstSenders(senders: readonly string[]): string[] {
  return [...new Set(senders)].slice(0, MAX_LEASE_SENDERS)
}
