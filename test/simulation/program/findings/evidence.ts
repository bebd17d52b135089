/**
 * Says where the ledger is clearly bad, and where it is clearly good. Everything between is left to the proxy, so
 * none of these numbers is one of its thresholds.
 */
import {
  CATCH_ALL,
  hasApiFailed,
  isNamed,
  isOwners,
  isRefused,
  isStale,
  isTokenless,
  isWrite,
  NONE,
  works,
  type Entry,
  type Ledger,
} from './ledger.ts'
import { HOUR, MINUTE, SECOND } from './site.ts'

/** Evidence counts for 26 hours. */
const SURELY_COUNTS_MS = 26 * HOUR - 5 * MINUTE
export const SURELY_ENDED_MS = 26 * HOUR + 5 * MINUTE

/** So many writes are more than a handful, and enough to judge a route. */
export const MANY = 30
const HANDFUL = 3

/** So many writes that work contradict all failures before them. */
const CONTRADICTING = 60

/** A former owner that was paused may send so many writes, for so long, after the owner's last. */
const RETRIES = 150
const RETRYING_MS = 30 * MINUTE

/** A failure of the API that is as short as this has not gone on. */
const BRIEF_MS = 5 * SECOND

export class Evidence {
  readonly ledger: Ledger
  /** The visible requests that surely still count, and those that may. */
  readonly fresh: readonly Entry[]
  readonly unexpired: readonly Entry[]
  readonly #visible: readonly Entry[]

  constructor(ledger: Ledger, now: number) {
    this.ledger = ledger
    this.#visible = ledger.visible
    this.fresh = this.#visible.filter(({ at }) => now - at < SURELY_COUNTS_MS)
    this.unexpired = this.#visible.filter(({ at }) => now - at < SURELY_ENDED_MS)
  }

  // Clearly bad

  /** For each route, the writes that surely count for or against it under the present settings. */
  get judged(): Entry[][] {
    const counts = (entry: Entry) => works(entry) || this.#surelyFails(entry)
    // A success may have ended the finding about its route, before a reload gave its path another one.
    const hasMoved = (entry: Entry) => works(entry) && !this.ledger.hasKeptRoute(entry)
    return byRoute(this.fresh)
      .map((ofRoute) => ofRoute.slice(ofRoute.findLastIndex(hasMoved) + 1))
      .map((ofRoute) => ofRoute.filter((entry) => this.ledger.isCurrent(entry) && counts(entry)))
      .filter((ofRoute) => ofRoute.length > 0)
  }

  /** The same for each name on `TASKS`. */
  get judgedNames(): Entry[][] {
    return grouped(this.judged.flat().filter(isNamed), ({ scope }) => scope)
  }

  hasEverWorked(route: string): boolean {
    return this.ledger.entries.some((entry) => entry.route === route && works(entry))
  }

  #surelyFails(entry: Entry): boolean {
    if (!isWrite(entry) || entry.isObserved || isScanners(entry)) return false
    if (entry.route === CATCH_ALL && isTokenless(entry)) {
      const earlier = this.fresh.slice(0, this.fresh.indexOf(entry))
      return earlier.some((other) => other.sender === entry.sender && works(other))
    }
    if (!isStale(entry)) return true
    const ofScope = this.ledger.entries.filter(({ scope }) => scope === entry.scope)
    const last = ofScope.findLastIndex((other) => isOwners(other) && other.route !== NONE)
    // A replica that has left has taken its records along, so the others cannot count those writes.
    const stale = ofScope
      .slice(last + 1)
      .filter((other) => isStale(other) && this.ledger.running.includes(other.replica))
    const earlier = stale.indexOf(entry)
    if (earlier === -1) return false
    if (entry.who === 'reset' && earlier >= MANY) return true
    if (entry.at - (ofScope[last]?.at ?? 0) > RETRYING_MS) return true
    // If the owner has already written between its retries, their number shows only that it retries fast.
    const hasMetOwner = ofScope
      .slice(0, last + 1)
      .some((other) => other.who === 'former' && isStale(other))
    // Each route is judged by its own writes, even if two routes share a scope.
    const retries = stale.filter(({ route }) => route === entry.route).indexOf(entry)
    return retries >= RETRIES && !(entry.who === 'former' && hasMetOwner)
  }

  // Clearly good

  /** The requests that could keep the proxy from being calm. */
  get doubts(): Entry[] {
    const suspects = this.unexpired.filter((entry) => this.#isSuspect(entry))
    return byRoute(suspects).flatMap((ofRoute) =>
      this.#isHandful(ofRoute) ? [] : ofRoute.filter((entry) => !this.#isContradicted(entry)),
    )
  }

  /** The requests that did not simply work, and that the rules do not exempt. */
  get suspects(): Entry[] {
    return this.unexpired.filter((entry) => this.#isSuspect(entry))
  }

  /** Whether these are failures of the API within a few seconds. */
  isBriefOutage(entries: readonly Entry[]): boolean {
    // A restart does not explain a series of 500s.
    const isOutage = (entry: Entry) =>
      hasApiFailed(entry) && !this.isTooSlow(entry) && (entry.status > 500 || entries.length === 1)
    const spanMs =
      Math.max(...entries.map(({ at }) => at)) - Math.min(...entries.map(({ at }) => at))
    const [first] = entries
    // An API that has never worked may have a wrong address.
    const hasWorked = this.#visible.some(
      (one) =>
        works(one) &&
        one.at < (first?.at ?? 0) &&
        this.ledger.hasKept(one, ({ upstream }) => upstream),
    )
    // Failures that have expired still show that it has gone on, if the API has not responded since.
    const before = this.#visible.filter((one) => one.at < (first?.at ?? 0))
    const responded = before.findLastIndex((one) => one.hasArrived && !hasApiFailed(one))
    if (before.slice(responded + 1).some(hasApiFailed)) return false
    return (hasWorked || entries.length <= HANDFUL) && entries.every(isOutage) && spanMs <= BRIEF_MS
  }

  /** It has outlasted the `responseTimeout` that it came under. */
  isTooSlow({ answer, hasArrived, version }: Entry): boolean {
    if (!hasArrived || this.ledger.versions[version]?.isPatient === true) return false
    return answer === 'hang' || answer === 'slow'
  }

  #isSuspect(entry: Entry): boolean {
    const { ledger } = this
    if (entry.answer === 'slow' || entry.answer === 'hang') {
      if (entry.hasArrived && !ledger.settings.isPatient) return true
    }
    if (works(entry) || isScanners(entry)) return false
    if (entry.who === 'reader') return hasApiFailed(entry)
    if (entry.isObserved) return isRefused(entry) || entry.status >= 400
    if (isOwners(entry) && entry.route === NONE) return !this.#worksOnNewRoute(entry)
    return !(entry.who === 'former' && isStale(entry) && this.#isBesideOwner(entry))
  }

  /** A write has since worked on the route that it lacked, and all writes without a route are listed. */
  #worksOnNewRoute({ to, at }: Entry): boolean {
    if (this.#visible.some(({ route, isVaried }) => route === NONE && isVaried)) return false
    const route = this.ledger.routeOf(to)
    return this.#visible.some((one) => one.route === route && one.at > at && works(one))
  }

  /** Writes of the scope's owner have worked shortly before and after it. */
  #isBesideOwner({ scope, at }: Entry): boolean {
    const gaps = this.#visible
      .filter((one) => one.scope === scope && works(one))
      .map((one) => one.at - at)
    return [-1, 1].every((side) => gaps.some((ms) => side * ms >= 0 && side * ms < MINUTE))
  }

  /** A few 4xx of the API or retries of a former owner, after a success, and no earlier failures. */
  #isHandful(ofRoute: readonly [Entry, ...Entry[]]): boolean {
    const [{ route, at }] = ofRoute
    const all = this.#visible.filter((entry) => entry.route === route)
    const since = all.findLastIndex((entry) => works(entry) && entry.at <= at)
    const success = all[since]
    if (success === undefined || !this.fresh.includes(success)) return false
    const isMinor = (entry: Entry) =>
      !entry.isObserved &&
      (entry.who === 'former' || (isOwners(entry) && entry.status < 500 && !works(entry)))
    const isSound = ofRoute.every((entry) => isMinor(entry) && this.ledger.isCurrent(entry))
    const areNamesSound = ofRoute.every((entry) => !isNamed(entry) || this.#hasNameWorked(entry))
    return ofRoute.length <= HANDFUL && isSound && areNamesSound && this.ledger.isCurrent(success)
  }

  #hasNameWorked({ scope, at }: Entry): boolean {
    return this.fresh.some(
      (one) => one.scope === scope && one.at <= at && works(one) && this.ledger.isCurrent(one),
    )
  }

  #isContradicted(entry: Entry): boolean {
    // Later successes do not undo a write that may have landed out of order, or correct a sender or a mark.
    const isLasting = entry.isObserved || ['reset', 'invalid'].includes(entry.who)
    if (isLasting || entry.answer === 'slow' || entry.answer === 'hang') return false
    const later = this.#visible.slice(this.#visible.indexOf(entry) + 1).filter(works)
    // Each replica has its own way to the API.
    if (hasApiFailed(entry) && !later.some(({ replica }) => replica === entry.replica)) return false
    if (entry.who === 'reader') return true
    const ofRoute = later.filter((one) => one.route === entry.route && this.ledger.isCurrent(one))
    // The successes of other names say nothing about this one.
    const alike = ofRoute.filter((one) => !isNamed(entry) || one.scope === entry.scope)
    return alike.length >= CONTRADICTING
  }
}

/** It has neither token nor route, or comes from a stranger to the route that covers every path. */
function isScanners({ who, route, isObserved }: Entry): boolean {
  // While the proxy observes, its purpose is to find such writers.
  if (isObserved) return false
  if (who === 'scanner') return route === NONE || route === CATCH_ALL
  return who === 'tokenless' && route === NONE
}

function byRoute(entries: readonly Entry[]): [Entry, ...Entry[]][] {
  return grouped(entries, ({ route }) => route)
}

function grouped(entries: readonly Entry[], keyOf: (entry: Entry) => string) {
  const groups = new Map<string, [Entry, ...Entry[]]>()
  for (const entry of entries) {
    if (groups.get(keyOf(entry))?.push(entry) === undefined) groups.set(keyOf(entry), [entry])
  }
  return [...groups.values()]
}
