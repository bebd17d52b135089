/**
 * A write on a fenced route. `handleWrite` has every step, in order.
 *
 * Steps return a promise only if they have to wait. An owner's ordinary write is compared, admitted and
 * sent in one turn of the event loop.
 */
import type { Outcome } from '../base/outcome.ts'
import type { Sender } from '../base/sender.ts'
import type { SettleRule } from '../config/settle.ts'
import { Admission, type Parts, type Rejected } from '../fence/admission.ts'
import type { Barrier } from '../fence/barrier.ts'
import type { Fence } from '../fence/fence.ts'
import type { MarkLookup } from '../fence/mark-lookup.ts'
import type { ScopeRenames } from '../fence/scope-renames.ts'
import type { Seals } from '../fence/seal.ts'
import { Write } from '../fence/write.ts'
import type { Clients } from '../http/client.ts'
import { onDisconnect } from '../http/disconnect.ts'
import type { Result } from '../http/problems.ts'
import { isObserved, type Covered } from '../routing/route.ts'
import { authorize } from './authorize.ts'
import { claimsOf, type Claims } from './claims.ts'
import type { NotAdmitted, Report } from './report.ts'
import type { Request } from './request.ts'
import { resolve, type ProxySettings } from './settings.ts'
import { settleMsAfter, settleRuleFor } from './settle.ts'
import type { Unfenced } from './unfenced.ts'
import { verify } from './verify.ts'

/** The components that decide whether a write may pass. */
export interface Fencing {
  readonly fence: Fence
  readonly barrier: Barrier
  readonly renames: ScopeRenames
  readonly clients: Clients
  /** Undefined if leases are off. */
  readonly seals: Seals | undefined
  readonly markOf: MarkLookup
  /** Whether another replica names the scopes of this route differently. */
  readonly isDisputed: (route: string) => boolean
  /** Whether admitted writes may still be sent. Undefined if no other replica shares the store. */
  readonly mayContinue: (() => boolean) | undefined
}

export interface WriteDependencies extends Fencing {
  readonly currentSettings: () => ProxySettings
  readonly unfenced: Unfenced
  readonly report: Report
}

/** Resolves when the write is over, or to `reroute` if a reload may have changed its scope. */
export async function handleWrite(
  deps: WriteDependencies,
  settings: ProxySettings,
  request: Request,
  target: Covered,
): Promise<'reroute' | undefined> {
  const { fence, barrier, renames, report, mayContinue } = deps
  const { path, route } = target

  // 1. Read the tokens, one for each scope of the write, and check that the client may send them.
  const claims = claimsOf(settings.tokenHeader, request.headers, target)
  if ('result' in claims) {
    const { result, detail, passes = false } = claims
    const info = { route: route.label, scope: target.scope }
    if (passes || isObserved(target))
      return deps.unfenced.write(request, settings, path, info, result)
    report.refuse(request, result, info, { detail })
    return
  }
  const unauthorized = authorize(settings, deps.clients, request, claims)
  if (unauthorized !== undefined) {
    const { result, detail, claim } = unauthorized
    const info = { route: route.label, scope: claim.scope }
    if (isObserved(target)) return deps.unfenced.write(request, settings, path, info, result)
    report.refuse(request, result, { ...info, token: claim.token }, { detail })
    return
  }
  const parts = partsOf(claims, report, request)
  const admission = new Admission(fence, barrier, parts)
  // In reports, the first part stands for the request.
  const write = parts[0]
  if (isObserved(target)) return observeWrite(deps, settings, request, target, admission, claims)

  // 2. Make sure that no write to these resources is in progress under another scope name.
  if (parts.some((part) => renames.holds(part.route))) {
    const isReleased = await wait(deps, request, admission, 'barrier', renames.released())
    if (write.left || !isReleased) {
      if (write.left) report.abandonedWait(request, write)
      else report.refuse(request, 'busy', write, { detail: RENAMED })
      return
    }
    if (deps.currentSettings() !== settings) return 'reroute'
  }
  if (parts.some((part) => deps.isDisputed(part.route))) {
    report.refuse(request, 'unavailable', write, { detail: DISPUTED })
    return
  }

  for (const part of parts) renames.begin(part.route)
  let settleMs = 0
  try {
    // 3. Verify all tokens, then compare each with its mark. A newer one is admitted only when it is on disk.
    let rejected = decide(deps, settings, admission, claims, 'decide')
    if (rejected instanceof Promise) {
      settings.routes.checkLooseNames(route, path)
      rejected = await wait(deps, request, admission, 'commit', rejected)
    }
    if (rejected !== undefined) {
      report.notAdmitted(request, rejected.write, rejected.reason)
      return
    }

    // 4. Wait at the barrier until older writes have ended, in every scope.
    let turn = admission.turn()
    if (turn instanceof Promise) turn = await wait(deps, request, admission, 'barrier', turn)
    if (turn !== 'go') {
      await fence.giveBack(write)
      report.refusedAtBarrier(request, write, turn)
      return
    }

    // 5. Forward once, unless a mark has risen since the barrier opened.
    let outcome: Outcome = { kind: 'unknown', why: 'reset' }
    let sinceSentMs = 0
    report.inFlight(write, 1)
    try {
      if (!admission.isOvertaken) {
        const sentAt = performance.now()
        const { onTakeover, settle = settings.config.fence.settleMs } = route.config
        const options = { write, result: 'accepted', mayContinue, onTakeover } as const
        const exchange = settings.upstream.send(request, path, options)
        admission.send(exchange, sentAt, settle)
        outcome = await exchange.ended
        if (exchange.lastSentAt !== undefined) sinceSentMs = performance.now() - exchange.lastSentAt
        report.exchanged(request, write.route, sentAt, outcome)
      } else outcome = { kind: 'unsent', why: 'overtaken' }
    } finally {
      // 6. Leave the barrier. Newer owners keep waiting if the upstream may still be working.
      const rule = currentSettleRule(deps, settings, request, target)
      settleMs = settleMsAfter(outcome, rule, sinceSentMs)
      admission.end(settleMs)
      report.inFlight(write, -1)
      if (request.upgrade === undefined)
        report.settle.observe(write.route, rule, outcome, sinceSentMs)
    }
    if (outcome.kind === 'unsent') await fence.giveBack(write)
    report.writeEnded(request, write, outcome)
    return
  } finally {
    for (const part of parts) renames.end(part.route, settleMs)
  }
}

/** With `mode: observe`, the write is forwarded at once, and the decision is only reported. */
async function observeWrite(
  deps: WriteDependencies,
  settings: ProxySettings,
  request: Request,
  { path, route }: Covered,
  admission: Admission,
  claims: Claims,
): Promise<undefined> {
  const { fence, report, unfenced } = deps
  const write = admission.parts[0]
  const resultOf = (rejected: Decided): Result => {
    if (rejected === undefined || rejected.reason.verdict === 'left') return 'accepted'
    report.badTokens(request, 'observe', rejected.write, rejected.reason)
    return rejected.reason.verdict
  }
  const decision = decide(deps, settings, admission, claims, 'observe')
  if (decision instanceof Promise) settings.routes.checkLooseNames(route, path)
  const pending = decision instanceof Promise ? decision.then(resultOf) : resultOf(decision)

  const info = { route: write.route, scope: write.scope, token: write.token, parts: write.parts }
  const resultNow = pending instanceof Promise ? undefined : pending
  const outcome = await unfenced.exchange(request, settings, path, info, resultNow)
  const result = await pending
  if (outcome.kind === 'unsent' && result === 'accepted') await fence.giveBack(write)
  if (outcome.kind !== 'responded') return
  if (result === 'accepted') report.accepted(request.req, write)
  else report.count(request.req, info, result)
}

/** The parts share one description of their sender, because it is expensive. */
function partsOf(claims: Claims, report: Report, request: Request): Parts {
  let described: Sender | undefined
  const sender = () => (described ??= report.senderOf(request))
  return claims.map(
    ({ scope, token, route }) =>
      new Write(scope, token, route.label, route.config.repeat === 'once', sender),
  ) as [Write, ...Write[]]
}

/** Undefined if the write is admitted. */
type Decided = Rejected<NotAdmitted> | undefined

/** No mark rises unless every token has passed `verify`. */
function decide(
  fencing: Fencing,
  { config }: ProxySettings,
  admission: Admission,
  claims: Claims,
  how: 'decide' | 'observe',
): Decided | Promise<Decided> {
  const rejected = verify(fencing, config, claims, admission.parts)
  if (rejected instanceof Promise)
    return rejected.then<Decided>((found) => found ?? admission.decide(how))
  return rejected ?? admission.decide(how)
}

/** Awaits a step, and watches the client meanwhile. If it disconnects, the write is never sent. */
async function wait<T>(
  { report }: WriteDependencies,
  request: Request,
  admission: Admission,
  where: 'commit' | 'barrier',
  step: Promise<T>,
): Promise<T> {
  const { req, res, upload } = request
  const leave = () => admission.leave()
  res.once('close', leave)
  const stopWatching = onDisconnect(req.socket, leave, request.isNew)
  request.isNew = false
  if (upload !== undefined) upload.waits = true
  const endWait = report.waiting(req, admission.parts[0], where)
  try {
    return await step
  } finally {
    endWait()
    res.off('close', leave)
    stopWatching()
  }
}

/** A reload may have changed the rule while the write was in progress. */
function currentSettleRule(
  { currentSettings }: WriteDependencies,
  settings: ProxySettings,
  request: Request,
  target: Covered,
): SettleRule {
  const current = currentSettings()
  const now = current === settings ? undefined : resolve(current, request)
  return now?.kind === 'write'
    ? settleRuleFor(current.config, now)
    : settleRuleFor(settings.config, target)
}

const RENAMED =
  'The scopes of this route have new names, and writes under the old ones have not ended yet. Nothing was forwarded. Try again.'

const DISPUTED =
  'Older replicas name the scopes of this route differently, or differ in who issues tokens. Try again when they have ended. If they belong to another API, its proxies need a schema or prefix of their own in the store.'
