import { NIGHTLY_MS } from '../../base/duration.ts'
import { codeOf } from '../../base/errors.ts'
import { readingWord } from '../../base/methods.ts'
import type { Outcome } from '../../base/outcome.ts'
import type { Client, Sender } from '../../base/sender.ts'
import { outlastsSettle, type SettleRule } from '../../base/settle.ts'
import { ownCopy } from '../../base/text.ts'
import type { RequestHeaders } from '../../http/headers.ts'
import { readablePath } from '../../http/target.ts'
import type { Forwarded, Unenforced, WriteEvent } from '../write-event.ts'
import { InvalidRequests } from './invalid.ts'
import { LastSeen } from './last-seen.ts'
import { adapt, backdateUnrouted, forgetGroup } from './adapt.ts'
import { FloorRefusals } from './below-floor.ts'
import { DeclaredNames } from './names.ts'
import { MAX_UNLISTED, requestKey, senderKey } from './passed.ts'
import { recentOf, RecentRecorder } from './recent.ts'
import { reclassify, matchText, type RecordSettings } from './reclassify.ts'
import {
  addAnswers,
  addEarlier,
  addSlowWrite,
  addTotals,
  continueStreak,
  countOutcome,
  countResult,
  createRouteRecord,
  extendStreak,
  isWorthKeeping,
} from './route-record.ts'
import { hasUnlisted, RefusalTable, routeKey } from './refusal-table.ts'
import { dispositionOf, isRefusal, resultOf } from './result.ts'
import { dropDetails, dropGroup } from './retention.ts'
import {
  isLaterMinute,
  LISTED_MS,
  NO_ROUTE,
  OTHER_ROUTES,
  OVERLAPPED,
  STALE,
  type Example,
  type InvalidRequest,
  type LeaseRecord,
  type LostMarks,
  type Records,
  type RouteKey,
  type RouteRecord,
  type RefusalGroup,
  type Streak,
} from './types.ts'

/** The request of a write. */
export interface RecordedWrite {
  readonly method: string
  readonly target: string
  readonly headers: RequestHeaders
  readonly isUpgrade: boolean
  /** Undefined without a route. */
  readonly rules: { readonly mode: string; readonly settle: SettleRule } | undefined
}

/** See `Example` for `proxy`. */
type Describe<Write> = (
  write: Write,
) => Omit<Sender, 'requestId' | 'traceId'> & Pick<Example, 'proxy'>

/** Further routes with writes share one record. */
export const MAX_ROUTE_RECORDS = 500

export const MAX_USER_AGENT = 120

const MAX_PATH = 300
const MAX_LEASE_SENDERS = 5

/**
 * Keeps a bounded record of all writes. Unlike the history, it drops nothing in a flood. It draws no conclusion:
 * `src/admin/findings/` does that.
 *
 * An ordinary enforced write only updates counters and times, and joins the recent writes of its route.
 */
export class Recorder<Write extends RecordedWrite = RecordedWrite> {
  /** Whether there is something new to store. */
  hasChanged = false
  /** Updated only together with `record`, which sets `hasChanged`. */
  readonly names = new DeclaredNames()
  readonly belowFloor = new FloorRefusals()
  readonly #settings: () => RecordSettings
  readonly #describe: Describe<Write>
  readonly #now: () => number
  /** By label. */
  readonly #fencing = new Map<string, RouteRecord>()
  readonly #passing = new Map<string, RouteRecord>()
  readonly #refusals = new RefusalTable()
  readonly #recent = new RecentRecorder<Write>(
    () => this.#records,
    (write) => {
      const { client, remote } = this.#describe(write)
      return client ?? remote
    },
  )
  readonly #passed = new LastSeen<string>(2 * MAX_UNLISTED, () =>
    this.#refusals.all().flatMap(({ example }) => [requestKey(example), senderKey(example)]),
  )
  readonly #invalid = new InvalidRequests()
  readonly #readsWithToken = new Set<string>()
  #since: number
  /** The settings that the records refer to. */
  #applied: RecordSettings
  #unreachable: Streak | undefined
  #respondedAt = 0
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
    this.#applied = settings()
  }

  /** Call it once for each write. `settings` are those that the write began with. */
  record(write: Write, event: WriteEvent | Unenforced, settings: RecordSettings): void {
    const now = this.#now()
    const record = this.#recordOf(event.route, write.rules?.mode === 'pass', now)
    const [result, disposition] = [resultOf(event), dispositionOf(event)]
    const hasToken = write.headers.has(settings.tokenHeader)
    // A write can outlast the reload that has replaced its route or upstream.
    const isCurrent = settings.digest === this.#applied.digest
    this.hasChanged = true
    record.until = now
    countResult(record, result, 1)
    if (result === 'stale') this.belowFloor.record(event.write, now)
    if (event.kind === 'observed') record.observed++
    if (isCurrent) this.#recent.add(record, write, event, hasToken, settings.catchAll, now)
    const word = readingWord(write.method, write.target)
    if (word !== undefined && hasToken) this.#readsWithToken.add(word)
    if (disposition !== 'fenced' && isRefusal(result)) {
      this.#addRefusal(record, result, disposition, write, settings, now)
      if (disposition === 'refused' && !STALE.has(result))
        record.refusals = extendStreak(record.refusals, result, now)
    }
    if (!('outcome' in event) || event.outcome.kind === 'unsent') return
    const { outcome } = event
    record.lastForwardedAt = now
    record.refusals = undefined
    if (isCurrent) countOutcome(record, outcome, disposition === 'fenced', now)
    if (disposition === 'observed' && result === 'accepted')
      this.#recordPassing(record, write, outcome, settings, now)
    // The time limits of a fenced route do not apply to the writes that it lets pass.
    if (disposition !== 'passed' || record.mode === 'pass')
      this.#recordTimes(record, write, event, settings, now)
  }

  /** A write is still open, and has waited this long for the upstream. */
  recordOpen(write: Write, route: string, durationMs: number, settings: RecordSettings): void {
    const now = this.#now()
    this.hasChanged = true
    this.#recordDuration(this.#recordOf(route, false, now), write, durationMs, settings, now)
  }

  /** An observed write was still open when a newer owner's write began. */
  recordOverlap(write: Write, route: string, settings: RecordSettings): void {
    const now = this.#now()
    const record = this.#recordOf(route, false, now)
    this.hasChanged = true
    this.#addRefusal(record, OVERLAPPED, 'observed', write, settings, now)
  }

  /** Call it after each exchange with the upstream, also for reads. */
  recordExchange(outcome: Outcome, settings: RecordSettings): void {
    if (!this.#isCurrentUpstream(settings)) return
    if (outcome.kind === 'responded') {
      this.#respondedAt = this.#now()
      if (this.#unreachable === undefined) return
      this.#unreachable = undefined
      this.hasChanged = true
    } else if (outcome.why === 'unreachable') {
      this.#unreachable = extendStreak(this.#unreachable, describeCause(outcome.cause), this.#now())
      this.hasChanged = true
    }
  }

  /** A request was refused before it had a route. */
  recordInvalid(
    request: Omit<InvalidRequest, 'hasToken'>,
    headers: Pick<RequestHeaders, 'has'> | undefined,
  ): void {
    const now = this.#now()
    const { tokenHeader, keepMs } = this.#settings()
    const hasToken = headers?.has(tokenHeader) ?? false
    this.#invalid.add({ ...request, hasToken }, now, now - Math.min(keepMs, NIGHTLY_MS))
    this.hasChanged = true
  }

  /** A request for a lease was valid and permitted, whether or not the scope was free. */
  recordValidLeaseRequest(): void {
    this.#leases = { lastValidAt: this.#now(), refusals: undefined, senders: [] }
    this.hasChanged = true
  }

  recordRefusedLeaseRequest(reason: string, { client, remote }: Client): void {
    const leases = this.#leases
    leases.refusals = extendStreak(leases.refusals, reason, this.#now())
    if (leases.senders.length === 0) leases.sendersSince = this.#now()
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
    const now = this.#now()
    const { upstream, digest, clientsDigest, leasesDigest, keepMs } = this.#applied
    const routes = new Map(this.#records.map((one) => [routeKey(one), structuredClone(one)]))
    for (const group of this.#refusals.all()) routes.get(routeKey(group))?.rows.push({ ...group })
    return {
      since: this.#since,
      upstream,
      digest,
      clientsDigest,
      leasesDigest,
      routes: [...routes.values()],
      unreachable: this.#unreachable,
      respondedAt: this.#respondedAt,
      ...this.#recent.read(now - Math.min(keepMs, LISTED_MS)),
      leases: { ...this.#leases },
      lostMarks: this.#lostMarks,
      readsWithToken: [...this.#readsWithToken],
      passed: this.#passed.read(now - Math.min(keepMs, NIGHTLY_MS)),
      names: this.names.read(now, keepMs),
      belowFloor: this.belowFloor.read(now, keepMs),
      invalid: this.#invalid.read(now - Math.min(keepMs, NIGHTLY_MS)),
    }
  }

  /** Adds the records of an earlier run. This one may have seen writes already. */
  restore(earlier: Records): void {
    this.follow()
    adapt(earlier, earlier, this.#applied)
    this.#since = Math.min(this.#since, earlier.since)
    this.#unreachable = continueStreak(
      earlier.unreachable,
      this.#unreachable,
      this.#respondedAt > 0,
    )
    this.#respondedAt ||= earlier.respondedAt ?? 0
    this.#lostMarks ??= earlier.lostMarks
    for (const word of earlier.readsWithToken ?? []) this.#readsWithToken.add(word)
    if (earlier.names !== undefined) this.names.restore(earlier.names)
    this.belowFloor.restore(earlier.belowFloor ?? [])
    if (earlier.invalid !== undefined) this.#invalid.restore(earlier.invalid)
    if (this.#leases.lastValidAt === 0) {
      const { refusals, senders, sendersSince } = this.#leases
      this.#leases = {
        lastValidAt: earlier.leases.lastValidAt,
        refusals: continueStreak(earlier.leases.refusals, refusals, false),
        senders: firstSenders([...earlier.leases.senders, ...senders]),
        sendersSince: earlier.leases.sendersSince ?? earlier.leases.refusals?.since ?? sendersSince,
      }
    }
    // The earlier groups come first, because a full table keeps its oldest groups.
    const later = this.#refusals.take()
    for (const one of earlier.routes) {
      const record = this.#recordOf(one.route, one.isPass, one.until)
      addEarlier(record, one)
      // The route may have found no room in this run.
      for (const group of one.rows)
        this.#refusals.add({ ...group, route: record.route, isPass: record.isPass })
    }
    for (const group of later) this.#refusals.add(group)
    for (const [key, at] of earlier.passed ?? []) this.#passed.add(key, at)
    this.#recent.restore(earlier)
    this.follow()
  }

  /** Applies the current settings, and drops old details. Call it after a reload. */
  follow(): void {
    const settings = this.#settings()
    if (settings !== this.#applied) {
      const state = {
        routes: this.#records,
        unreachable: this.#unreachable,
        respondedAt: this.#respondedAt,
        leases: this.#leases,
      }
      adapt(state, this.#applied, settings)
      this.#unreachable = state.unreachable
      this.#respondedAt = state.respondedAt
      this.#applied = settings
      this.hasChanged = true
    }
    const now = this.#now()
    const keptSince = now - settings.keepMs
    const isOld = (group: RefusalGroup) =>
      now - group.until >
      Math.min(settings.keepMs, this.#refusals.isFull(group) ? NIGHTLY_MS : LISTED_MS)
    const old = new Set(this.#refusals.all().filter(isOld))
    let hasNewRoute = false
    for (const group of this.#refusals.take()) {
      if (old.has(group))
        dropGroup(this.#recordOf(group.route, group.isPass, group.until), group, true)
      else if (this.#reclassify(group, settings) && group.route === NO_ROUTE) hasNewRoute = true
    }
    if (hasNewRoute) backdateUnrouted(this.#recordOf(NO_ROUTE, false, now), this.#refusals.all())
    for (const record of this.#records) {
      dropDetails(record, keptSince)
      this.#recent.compact(recentOf(record))
      if (record.mode !== undefined || now - record.until <= NIGHTLY_MS) continue
      this.#recordsOf(record.isPass).delete(record.route)
      addTotals(this.#recordOf(OTHER_ROUTES, record.isPass, record.since), record)
    }
    if ((this.#leases.sendersSince ?? now) < keptSince) this.#leases.senders = []
    if ((this.#lostMarks?.at ?? now) < keptSince) this.#lostMarks = undefined
  }

  /**
   * Lists the group where the settings put it. Its counts move too, so that a route's groups are among its writes.
   * Returns whether it has changed.
   */
  #reclassify(group: RefusalGroup, settings: RecordSettings): boolean {
    const next = group.route === OTHER_ROUTES ? group : reclassify(group, settings)
    if (next === group) {
      this.#refusals.add(group)
      return false
    }
    const record = this.#recordOf(group.route, group.isPass, group.until)
    forgetGroup(record, group)
    if (next === undefined) {
      dropGroup(record, group, hasUnlisted(group))
    } else {
      this.#count(group, -group.count)
      this.#refusals.add({ ...next, route: this.#count(next, next.count).route })
    }
    return true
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

  /** A request can outlast the reload that has replaced its upstream. */
  #isCurrentUpstream({ upstream }: RecordSettings): boolean {
    return upstream === this.#applied.upstream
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
    const record = createRouteRecord(
      key,
      this.#applied.modeOf(key),
      this.#applied.digestOf(key),
      now,
    )
    records.set(route, record)
    return record
  }

  /** `now` must be that of the recent write, because `forgetGroup` finds it by its time. */
  #addRefusal(
    { route, isPass }: RouteKey,
    reason: string,
    disposition: RefusalGroup['handling'],
    write: Write,
    settings: RecordSettings,
    now: number,
  ): void {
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
    const example = this.#exampleOf(write, settings)
    for (const key of [requestKey(example), senderKey(example)])
      this.#passed.add(this.#passed.get(key) > 0 ? key : ownCopy(key), at)
    if (outcome.kind === 'responded' && this.#isCurrentUpstream(settings))
      record.answers = addAnswers(record.answers, { count: 1, best: outcome.status })
  }

  #recordTimes(
    record: RouteRecord,
    write: Write,
    { outcome, upstreamMs: durationMs }: Forwarded,
    settings: RecordSettings,
    at: number,
  ): void {
    if (durationMs === undefined) return
    const settle = write.rules?.settle ?? settings.settle
    this.#recordDuration(record, write, durationMs, settings, at)
    if (outcome.kind === 'responded') {
      if (settle.statuses.includes(outcome.status))
        this.#recordUnfinished(record, write, outcome.status, settings, at)
    } else if (outcome.why === 'timeout') {
      const isKnown = record.timeout !== undefined && at - record.timeout.at < NIGHTLY_MS
      if (settle.isConfigured && isKnown) return
      const example = this.#timedExampleOf(write, settings)
      record.timeout = { example, at, durationMs, limitMs: settings.responseTimeoutMs }
    }
  }

  #recordDuration(
    record: RouteRecord,
    write: Write,
    durationMs: number,
    settings: RecordSettings,
    at: number,
  ): void {
    if (isWorthKeeping(record.slowest, durationMs, at)) {
      const example = this.#timedExampleOf(write, settings)
      record.slowest = addSlowWrite(record.slowest, { example, at, durationMs })
    }
    const isOverdue = outlastsSettle(durationMs, write.rules?.settle ?? settings.settle)
    if (isOverdue && isWorthKeeping(record.overdue, durationMs, at)) {
      const example = this.#timedExampleOf(write, settings)
      record.overdue = addSlowWrite(record.overdue, { example, at, durationMs })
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
    if (known === undefined) {
      unfinished.push({ example: this.#timedExampleOf(write, settings), at, status })
      return
    }
    // Some APIs respond to every write with 202, and describing each would cost too much.
    if (isLaterMinute(at, known.at)) known.example = this.#timedExampleOf(write, settings)
    known.at = at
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

function firstSenders(senders: readonly string[]): string[] {
  return [...new Set(senders)].slice(0, MAX_LEASE_SENDERS)
}
