import type { Clock } from '../../../../src/base/clock.ts'
import type { ExchangeFacts } from '../../../../src/model/outcome.ts'
import type { Write } from '../../../../src/core/fence/write.ts'
import type { Exchange, Forwarder, Outgoing } from '../../../../src/core/proxy/upstream/exchange.ts'
import { createForwarder } from '../../../../src/core/proxy/upstream/http1/forward.ts'
import { Barrier, type BarrierSettings } from '../../../../src/core/fence/barrier.ts'
import { Seals, type PresentedToken } from '../../../../src/core/fence/seal.ts'
import type { Builders } from '../../../../src/server/builders.ts'
import type { Store, Raise, Raised } from '../../../../src/core/store/store.ts'
import type { Token } from '../../../../src/model/token.ts'
import { withCalls, withStore } from '../../../support/store.ts'
import { createKnownBad } from './known-bad.ts'
import {
  evictedUnsettled,
  forgettingOlder,
  forgettingSettleAtStop,
  keepingFloats,
  landingLate,
} from './stores.ts'

/**
 * Sidecars with one plausible bug each. The checker and the models must
 * find these bugs. Otherwise it would prove nothing that they find none in the real sidecar.
 */

/** Sends every write at once. */
export class WithoutBarrier extends Barrier {
  override enter(write: Write): boolean {
    write.place = { at: 'sending' }
    return true
  }
  override turn(): 'go' {
    return 'go'
  }
  override end(write: Write): void {
    write.place = { at: 'outside' }
  }
}

/** Treats an unknown outcome as a known one. */
export class WithoutSettling extends Barrier {
  override end(write: Write): void {
    super.end(write, 0)
  }
}

/** Lets writes go on when the session is over. */
export class WithoutCut extends Barrier {
  override abortAll(): void {
    // Does nothing.
  }
}

/** Never tells other replicas that older writes have ended here. */
export class WithoutYielding extends Barrier {
  override whenYielded(): Promise<void> {
    return new Promise(() => undefined)
  }
  override hasOlder(): boolean {
    return true
  }
}

/** Lets some requests pass at once. The others still wait for older writes. */
function exempting(isExempt: (write: Write) => boolean): Partial<Builders> {
  class Exempting extends Barrier {
    override enter(write: Write, elsewhere?: boolean): boolean {
      if (!isExempt(write)) return super.enter(write, elsewhere)
      write.place = { at: 'sending' }
      return true
    }
    override turn(write: Write, limitMs?: number): ReturnType<Barrier['turn']> {
      return isExempt(write) ? 'go' : super.turn(write, limitMs)
    }
    override end(write: Write, settleMs: number): void {
      if (!isExempt(write)) super.end(write, settleMs)
    }
  }
  return withInFlight((settings, clock) => new Exempting(settings, clock))
}

/** Selects the requests in one scope whose id shows that they are of this kind. */
const isA =
  (kind: 'read' | 'claim') =>
  ({ parts, sender }: Write) =>
    parts === undefined && sender?.().requestId.startsWith(`${kind}-`) === true

/** A write in several scopes enters each as soon as it is free, and blocks it while it waits for the rest. */
class ScopeByScope extends Barrier {
  override check(part: Write): ReturnType<Barrier['check']> {
    if (part.place.at === 'sending') return 'go'
    const state = super.check(part)
    if (state === 'go') super.pass(part)
    return state
  }
  override pass(): void {
    // `check` has done it.
  }
}

/** A write in several scopes never looks again at one that it has found free. */
class WithoutSecondComparison extends Barrier {
  readonly #passed = new WeakSet<Write>()
  override check(part: Write): ReturnType<Barrier['check']> {
    if (this.#passed.has(part)) return 'go'
    const state = super.check(part)
    if (state !== 'go') return state
    this.#passed.add(part)
    this.withdraw(part)
    return 'go'
  }
  override pass(part: Write): void {
    this.enter(part)
    super.pass(part)
  }
}

class SettlingInFirstScope extends Barrier {
  override end(write: Write, settleMs: number): void {
    super.end(write, (write.parts?.[0] ?? write) === write ? settleMs : 0)
  }
}

/** Forwards a write first, and commits its mark when the exchange is over. */
function committingAfterForward(): Partial<Builders> {
  const owed = new Map<string, () => void>()
  return {
    ...withStore((store) =>
      withCalls(store, {
        async commit(commit) {
          const raised = await Promise.all(
            commit.raises.map(async ({ scope, to }) => {
              const from = (await store.read(scope))?.mark
              const mark = to as Token
              const isStale = from !== undefined && from > mark
              return { mark: isStale ? from : mark, from, older: false, spent: false }
            }),
          )
          if (raised.length === 0) return store.commit(commit)
          const due = () => void store.commit(commit).catch(() => undefined)
          for (const { scope } of commit.raises) owed.set(scope, due)
          return { raised, wanted: [], sessions: [], leader: commit.session }
        },
      }),
    ),
    ...withSend((forwarder, outgoing) => {
      const exchange = forwarder.send(outgoing)
      const scope = outgoing.path.replace(/\/[^/]*$/, '')
      const commit = owed.get(scope)
      owed.delete(scope)
      void exchange.ended.then(() => commit?.())
      return exchange
    }),
  }
}

/** Grants a lease at once, and commits its token a while later, as a cache would. Never stores the lease. */
function grantingBeforeCommit(store: Store): Store {
  const marks = new Map<string, Token>()
  return withCalls(store, {
    async commit(commit) {
      const late: Raise[] = []
      const early = new Map<Raise, Raised>()
      for (const raise of commit.raises.filter(({ to }) => typeof to !== 'bigint')) {
        const { scope } = raise
        const from = marks.get(scope) ?? (await store.read(scope))?.mark
        const mark = ((from ?? 0n) + 1n) as Token
        marks.set(scope, mark)
        late.push({ ...raise, to: mark })
        early.set(raise, { mark, from, older: false, spent: false })
      }
      if (late.length === 0) return store.commit(commit)
      const nothing = {
        evicts: [],
        presenceDeletes: [],
        returns: [],
        leasePuts: [],
        leaseDeletes: [],
      }
      const later = { ...commit, ...nothing, raises: late }
      setTimeout(() => void store.commit(later).catch(() => undefined), BEHIND_MS)
      const raises = commit.raises.filter((raise) => !early.has(raise))
      const response = await store.commit({ ...commit, raises })
      if (response.refused !== undefined) return response
      const others = [...response.raised]
      const raised = commit.raises.map((raise) => early.get(raise) ?? (others.shift() as Raised))
      return { ...response, raised }
    },
  })
}

const BEHIND_MS = 60_000

/** Lets a lease's number alone open its scope. */
class WithoutSeals extends Seals {
  override verifyToken(scope: string, presented: PresentedToken) {
    return presented.seal === undefined ? undefined : super.verifyToken(scope, presented)
  }
}

/** Treats a write as ended when its client has disconnected. */
const endingWithClient = withSend((forwarder, outgoing) => {
  const exchange = forwarder.send(outgoing)
  const gone = new Promise<ExchangeFacts>((resolve) =>
    outgoing.res.once('close', () => resolve(FINAL)),
  )
  const ended = Promise.race([exchange.ended, gone])
  return { ended, overtake: () => exchange.overtake(), abort: () => exchange.abort() }
})

/** Treats a response with this status as the end of the write. */
export const endingWithStatus = (status: number) =>
  withFacts((facts) => (facts.status === status ? FINAL : facts))

/** Changes what each exchange reports. */
export function withFacts(
  change: (facts: ExchangeFacts, outgoing: Outgoing) => ExchangeFacts,
): Partial<Builders> {
  return withSend((forwarder, outgoing) => {
    const exchange = forwarder.send(outgoing)
    const ended = exchange.ended.then((facts) => change(facts, outgoing))
    return { ended, overtake: () => exchange.overtake(), abort: () => exchange.abort() }
  })
}

export const FINAL: ExchangeFacts = { sent: 'all', status: 200, endedBy: 'upstream' }

export function withSend(
  send: (real: Forwarder, outgoing: Outgoing) => Exchange,
): Partial<Builders> {
  return {
    forwarder(settings) {
      const real = createForwarder(settings)
      return { ...real, send: (outgoing) => send(real, outgoing) }
    },
  }
}

/** Without the last check, which would refuse the writes that the checker has to find. */
const withInFlight = (
  build: (settings: () => BarrierSettings, clock: Clock) => Barrier,
): Partial<Builders> => ({
  barrier: build,
  ...withSend((forwarder, outgoing) => forwarder.send({ ...outgoing, lastCheck: undefined })),
})

/** Checks its session before it admits a write, and never again. */
const goingOnAlone: Partial<Builders> = {
  ...withInFlight((settings, clock) => new WithoutCut(settings, clock)),
  ...withSend((forwarder, outgoing) =>
    forwarder.send({ ...outgoing, mayContinue: undefined, lastCheck: undefined }),
  ),
}

export const BROKEN = {
  'barrier off': withInFlight((settings, clock) => new WithoutBarrier(settings, clock)),
  'commit after the forward': committingAfterForward(),
  'settling off': withInFlight((settings, clock) => new WithoutSettling(settings, clock)),
  'slot released when the client disconnects': endingWithClient,
  'no settling after a 202': endingWithStatus(202),
  'no settling after a 502': endingWithStatus(502),
  'no settling after a 503': endingWithStatus(503),
  'no settling after a 504': endingWithStatus(504),
  'no settling after an early response': endingWithStatus(413),
  'settling forgotten at a clean stop': withStore(forgettingSettleAtStop),
  'scopes entered one by one': withInFlight((settings, clock) => new ScopeByScope(settings, clock)),
  'scopes compared only once': withInFlight(
    (settings, clock) => new WithoutSecondComparison(settings, clock),
  ),
  'settling in the first scope only': withInFlight(
    (settings, clock) => new SettlingInFirstScope(settings, clock),
  ),
  'float tokens': withStore(keepingFloats),
  'grant before the commit': withStore(grantingBeforeCommit),
  'leases forgotten at a restart': withStore((store) =>
    withCalls(store, { leases: () => Promise.resolve([]) }),
  ),
  'leases granted early': exempting(({ route }) => route === 'lease'),
  'reads forwarded early': exempting(isA('read')),
  'claims accepted early': exempting(isA('claim')),
  'seals off': { seals: (...args) => new WithoutSeals(...args) },
  'http-proxy as forwarder': { forwarder: createKnownBad },
  // These show only where several sidecars share a store.
  'presence with the newest token': withStore(forgettingOlder),
  'late commits that count': withStore(landingLate),
  'no cut at the end of a session': goingOnAlone,
  'evicted before it has settled': withStore(evictedUnsettled),
  'own drain untold': withInFlight((settings, clock) => new WithoutYielding(settings, clock)),
} as const satisfies Record<string, Partial<Builders>>

export type BrokenName = keyof typeof BROKEN
