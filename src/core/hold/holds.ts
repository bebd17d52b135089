/**
 * A hold delays or refuses a request until the store and the settings are safe to use. Its tokens are
 * not recorded meanwhile. This is the only list of holds: writes, reads, grants and `status` use it.
 */
import { resultWithin, type Clock } from '../../base/clock.ts'
import type { Config } from '../../config/config.ts'
import { NO_STORE, REFUSALS } from '../../http/problems.ts'
import type { Hold, HoldCause } from '../../model/hold.ts'
import { mayBypass, type Naming } from '../../model/scope-naming.ts'
import type { SettleRule } from '../../model/settle.ts'
import { labelOf } from '../../model/used-route.ts'
import type { FirstSession } from '../fence/replica/first-session.ts'
import type { Replica } from '../fence/replica/replica.ts'
import type { DrainCause, ScopeRenames } from '../fence/scope-renames.ts'
import type { SettleTime } from '../fence/settle-time.ts'
import type { LeasableScopes } from '../routing/leasable.ts'
import { LostMarksError } from '../store/store.ts'
import { mayDiffer } from './names.ts'
import { enforcesAny } from './position-keeper.ts'
import type { StoreCheck } from './store-check.ts'

interface Sources {
  readonly settings: () => {
    readonly config: Config
    readonly announced: Naming
    readonly fence: { readonly commitTimeoutMs: number }
  }
  readonly replica: Replica
  /** Undefined if no other replica shares the store. */
  readonly firstSession: FirstSession | undefined
  readonly renames: ScopeRenames
  readonly settleTime: SettleTime
  readonly storeCheck: StoreCheck
  readonly scopes: LeasableScopes
  readonly clock: Clock
}

/** A write, or a read that names its scope. */
interface Request {
  /** The labels of all routes whose scopes it uses. */
  readonly labels: readonly string[]
  /** See `UsedRoute.lookup`. */
  readonly lookup?: string | undefined
  readonly rules?: { readonly settle: SettleRule }
  readonly scope?: undefined
}

/** A grant, or a raise by an operator. */
interface Grant {
  readonly scope: string
}

type Subject = Request | Grant

/** Asking changes nothing. Only `Hold.whenReleased` does. */
export class Holds {
  readonly #sources: Sources

  constructor(sources: Sources) {
    this.#sources = sources
  }

  /** The first hold that applies. Undefined if tokens may be compared with their marks now. */
  of(subject: Subject): Hold | undefined {
    return (
      this.ofReplica() ??
      this.#refusalOf(subject) ??
      this.ofSettings(subject) ??
      this.#unrecorded(subject)
    )
  }

  /** An observed request names no marks that count, so it records no route, and no refusal stops it. */
  ofObserved(request: Request): Hold | undefined {
    const { storeCheck } = this.#sources
    const hold = this.ofReplica() ?? this.ofSettings(request)
    return hold ?? (storeCheck.hasVerdict ? undefined : this.#unchecked(() => false))
  }

  /** The holds of a replica without a session. They apply to every request of the lease API too. */
  ofReplica(): Hold | undefined {
    const { replica, firstSession, storeCheck } = this.#sources
    const { lacksStore, lastError } = replica.status
    if (lacksStore) return refuse('no_store', NO_STORE)
    if (lastError instanceof LostMarksError) return refuse('store_outdated', OUTDATED)
    if (storeCheck.refusal !== undefined && !replica.isValid) return this.#refused()
    if (firstSession?.isAwaited !== true) return undefined
    const isRefused = () => storeCheck.refusal !== undefined
    return {
      ...refuse('starting', STARTING),
      whenReleased: () => firstSession.whenOpened(isRefused),
    }
  }

  /** The holds that last until the store is known to have the marks of these routes. */
  ofStore(subject: Subject): Hold | undefined {
    return this.#refusalOf(subject) ?? this.#unrecorded(subject)
  }

  /** Whether a session that this one waits for does not enforce the route. */
  isUnfencedElsewhere(route: string): boolean {
    const { replica, settings } = this.#sources
    return replica.disputedNames.some((other) => mayBypass(other, settings().announced, route))
  }

  /** It precedes the waits, which could not help. */
  #refusalOf(subject: Subject): Hold | undefined {
    const { storeCheck, settings } = this.#sources
    if (storeCheck.refusal === undefined) return undefined
    // An outdated store would issue the token of an earlier holder, in any scope.
    const applies =
      subject.scope === undefined
        ? subject.labels.some((route) => storeCheck.isPending(route))
        : enforcesAny(settings().config) || !storeCheck.hasVerdict
    return applies ? this.#refused() : undefined
  }

  #unrecorded(subject: Subject): Hold | undefined {
    const { storeCheck, scopes, settings } = this.#sources
    const { scope } = subject
    if (scope === undefined) {
      const { lookup, labels: own } = subject
      const labels =
        lookup === undefined ? own : [...own, ...own.map((path) => labelOf({ path, lookup }))]
      if (!labels.some((route) => storeCheck.isPending(route))) return undefined
      return this.#unchecked((route) => labels.includes(route))
    }
    const isChecked = enforcesAny(settings().config) ? storeCheck.isCurrent : storeCheck.hasVerdict
    if (isChecked && !scopes.someRouteOf(scope, (route) => storeCheck.isRecordable(route)))
      return undefined
    return this.#unchecked((route) => scopes.someRouteOf(scope, (other) => other === route))
  }

  /** The holds that follow a change of the settings, here or at another replica. */
  ofSettings(subject: Subject): Hold | undefined {
    return this.#draining(subject) ?? this.#unrecordedSettle(subject) ?? this.#disputed(subject)
  }

  #draining(subject: Subject): Hold | undefined {
    const { renames } = this.#sources
    const applies =
      subject.scope === undefined
        ? renames.holdsAny(subject.labels)
        : this.#mayDiffer(subject, (route) => renames.holdsAny([route]), renames.formerNames)
    if (!applies) return undefined
    const { drainCause, settlingMs } = renames
    return {
      cause: drainCause === undefined ? 'unrecorded' : 'draining',
      refusal: 'busy',
      detail:
        drainCause === undefined
          ? UNRECORDED
          : `${DRAINING[drainCause]} Try again ${describeWhen(settlingMs)}.`,
      settlingMs,
      whenReleased: (limitMs) => renames.released(limitMs),
    }
  }

  #unrecordedSettle(subject: Subject): Hold | undefined {
    const { settleTime } = this.#sources
    const settle = subject.scope === undefined ? subject.rules?.settle : undefined
    if (settle === undefined || settleTime.covers(settle)) return undefined
    return { ...refuse('unrecorded', UNRECORDED), whenReleased: () => settleTime.whenStored() }
  }

  #disputed(subject: Subject): Hold | undefined {
    const { replica } = this.#sources
    const isDisputed = (route: string) => replica.disputes(route)
    const applies =
      subject.scope === undefined
        ? subject.labels.some(isDisputed)
        : this.#mayDiffer(subject, isDisputed, replica.disputedNames)
    if (!applies) return undefined
    const route = subject.scope === undefined ? subject.labels.find(isDisputed) : undefined
    const isUnfenced = route !== undefined && this.isUnfencedElsewhere(route)
    const explain = isUnfenced ? explainUnfenced : explainDispute
    const settlingMs = replica.status.reportedSettlingMs
    return { ...refuse('disputed', explain(settlingMs)), settlingMs }
  }

  #mayDiffer({ scope }: Grant, isChanged: (route: string) => boolean, other: readonly Naming[]) {
    const { scopes, settings } = this.#sources
    return mayDiffer(scopes, settings().announced, scope, isChanged, other)
  }

  #refused(): Hold | undefined {
    const { refusal } = this.#sources.storeCheck
    if (refusal === undefined) return undefined
    if (refusal.code === 'routesChanged') return refuse('routes_changed', ROUTES_CHANGED)
    return refuse('store_outdated', OUTDATED)
  }

  /** Waiting for this hold records the routes that pass `isUsed`. */
  #unchecked(isUsed: (route: string) => boolean): Hold {
    const { replica, storeCheck, settings, clock } = this.#sources
    if (!replica.isValid) return refuse('unrecorded', REFUSALS.unavailable.detail)
    return {
      ...refuse('unrecorded', UNCHECKED),
      whenReleased: () =>
        resultWithin(clock, settings().fence.commitTimeoutMs, storeCheck.record(isUsed), false),
    }
  }
}

/** Waits while `find` returns a hold that a commit may end. Resolves to the hold that remains. */
export async function awaitHolds(find: () => Hold | undefined): Promise<Hold | undefined> {
  for (let hold = find(); hold !== undefined; hold = find())
    if ((await hold.whenReleased?.(0)) !== true) return hold
  return undefined
}

function refuse(cause: HoldCause, detail: string): Hold {
  return { cause, refusal: 'unavailable', detail, whenReleased: undefined }
}

const STARTING =
  'This replica has not opened its session in the store yet. Nothing was forwarded. Try again.'

const DRAINING: Record<DrainCause, string> = {
  renamed:
    'The scopes of this route have new names, and writes under the old ones have not ended yet. Nothing was forwarded.',
  unfenced:
    'This route has begun to enforce, and earlier writes that were not fenced have not ended or settled yet. Nothing was forwarded.',
  unknown:
    'The proxy started without its store, so it waits as after a crash: an earlier run may have forwarded writes without fencing. Nothing was forwarded.',
}

const UNRECORDED =
  'A reload has changed the names or the settle time of this route, and the store has not recorded that yet. Nothing was forwarded. Try again.'

const UNCHECKED =
  'The proxy could not yet check its store, or record this route there. Nothing was forwarded. Try again.'

const OUTDATED =
  'The store has lost marks, or may lack some. Nothing was forwarded. "fencing-proxy status" has the steps for an operator.'

const ROUTES_CHANGED =
  'The routes have changed, so that old owners could pass. Nothing was forwarded. "fencing-proxy status" has the steps for an operator.'

function describeWhen(settlingMs: number): string {
  return settlingMs > 0 ? `in ${Math.ceil(settlingMs / 1000)} s` : 'later'
}

function explainUnfenced(settlingMs: number): string {
  return `Another replica still forwards writes to this route without fencing, or such writes of a replica or an earlier run have not settled yet. Nothing was forwarded. Try again ${describeWhen(settlingMs)}.`
}

function explainDispute(settlingMs: number): string {
  return `Writes to this route are refused for now. Either older replicas or an earlier run of the proxy use other scope names or another token source, or a "store resume" was interrupted during its wait. Nothing was forwarded. Try again ${describeWhen(settlingMs)}. If those replicas belong to another API, give them their own schema or prefix in the store.`
}
