/**
 * A write on a fenced route. `handleWrite` has every step, in order.
 *
 * Steps return a promise only if they have to wait. An owner's ordinary write is compared, admitted and
 * sent in one turn of the event loop.
 */
import type { Outcome } from '../base/outcome.ts'
import { settleRuleOf, type SettleRule } from '../config/settle.ts'
import type { Barrier } from '../fence/barrier.ts'
import type { Decision, Fence } from '../fence/fence.ts'
import type { ScopeRenames } from '../fence/scope-renames.ts'
import type { PresentedToken, Seals, TokenRejection } from '../fence/seal.ts'
import { Write } from '../fence/write.ts'
import { onDisconnect } from '../http/disconnect.ts'
import { REFUSALS, type Result } from '../http/problems.ts'
import type { Covered } from '../routing/route.ts'
import type { Report } from './report.ts'
import type { Request } from './request.ts'
import { resolve, type ProxySettings } from './settings.ts'
import { settleMsAfter } from './settle.ts'
import type { Unfenced } from './unfenced.ts'

/** The components that decide whether a write may pass. */
export interface Fencing {
  readonly fence: Fence
  readonly barrier: Barrier
  readonly renames: ScopeRenames
  /** Undefined if leases are off. */
  readonly seals: Seals | undefined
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
  const { path, scope, route } = target
  const { mode, missingToken, repeat, onTakeover } = route.config

  // 1. Read the token.
  const presented = settings.tokenHeader.read(request.headers)
  if (typeof presented === 'string') {
    const info = { route: route.label, scope }
    const passes = mode === 'observe' || (presented === 'missing' && missingToken === 'pass')
    if (passes) return deps.unfenced.write(request, settings, path, info, presented)
    const detail = `${REFUSALS[presented].detail} The header is ${settings.tokenHeader.name}.`
    report.refuse(request, presented, info, { detail })
    return
  }
  const sender = () => report.senderOf(request)
  const write = new Write(scope, presented.token, route.label, repeat === 'once', sender)
  if (mode === 'observe') return observeWrite(deps, settings, request, target, write, presented)

  // 2. Make sure that no write to this resource is in progress under another scope name.
  if (renames.holds(write.route)) {
    const isReleased = await wait(deps, request, write, 'barrier', renames.released())
    if (write.left || !isReleased) {
      if (write.left) report.clientDisconnected(request, write)
      else report.refuse(request, 'busy', write, { detail: RENAMED })
      return
    }
    if (deps.currentSettings() !== settings) return 'reroute'
  }
  if (deps.isDisputed(write.route)) {
    report.refuse(request, 'unavailable', write, { detail: DISPUTED })
    return
  }

  renames.begin(write.route)
  let settleMs = 0
  try {
    // 3. Compare the token with the mark. A newer token is admitted only when it is on disk.
    let decision = decide(deps, write, presented, 'decide')
    if (decision instanceof Promise) {
      settings.routes.checkLooseNames(route, path)
      decision = await wait(deps, request, write, 'commit', decision)
    }
    if (decision.verdict !== 'admitted') {
      report.notAdmitted(request, write, decision)
      return
    }

    // 4. Wait at the barrier until older writes have ended.
    let turn = barrier.turn(write)
    if (turn instanceof Promise) turn = await wait(deps, request, write, 'barrier', turn)
    if (turn !== 'go') {
      await fence.giveBack(write)
      report.refusedAtBarrier(request, write, turn)
      return
    }

    // 5. Forward once, unless the mark has risen since the barrier opened.
    let outcome: Outcome = { kind: 'unknown', why: 'reset' }
    let sinceSentMs = 0
    report.inFlight(write, 1)
    try {
      if (write.overtakenBy === undefined) {
        write.sentAt = performance.now()
        write.settleMs = route.config.settle ?? settings.config.fence.settleMs
        const options = { write, result: 'accepted', mayContinue, onTakeover } as const
        const exchange = settings.upstream.send(request, path, options)
        write.exchange = exchange
        outcome = await exchange.ended
        if (exchange.lastSentAt !== undefined) sinceSentMs = performance.now() - exchange.lastSentAt
        report.exchanged(request, write.route, write.sentAt, outcome)
      } else outcome = { kind: 'unsent', why: 'overtaken' }
    } finally {
      // 6. Leave the barrier. Newer owners keep waiting if the upstream may still be working.
      const rule = currentSettleRule(deps, settings, request, target)
      settleMs = settleMsAfter(outcome, rule, sinceSentMs)
      write.exchange = undefined
      barrier.end(write, settleMs)
      report.inFlight(write, -1)
      if (request.upgrade === undefined)
        report.settle.observe(write.route, rule, outcome, sinceSentMs)
    }
    if (outcome.kind === 'unsent') await fence.giveBack(write)
    report.writeEnded(request, write, outcome)
    return
  } finally {
    renames.end(write.route, settleMs)
  }
}

/** With `mode: observe`, the write is forwarded at once, and the decision is only reported. */
async function observeWrite(
  deps: WriteDependencies,
  settings: ProxySettings,
  request: Request,
  { path, route }: Covered,
  write: Write,
  presented: PresentedToken,
): Promise<undefined> {
  const { fence, report, unfenced } = deps
  const resultOf = (decision: Decided): Result => {
    const { verdict } = decision
    if (verdict === 'stale' || verdict === 'unissued')
      report.badToken(request, 'observe', write, decision)
    return verdict === 'admitted' || verdict === 'left' ? 'accepted' : verdict
  }
  const decision = decide(deps, write, presented, 'observe')
  if (decision instanceof Promise) settings.routes.checkLooseNames(route, path)
  const pending = decision instanceof Promise ? decision.then(resultOf) : resultOf(decision)

  const info = { route: write.route, scope: write.scope, token: write.token }
  const resultNow = pending instanceof Promise ? undefined : pending
  const outcome = await unfenced.exchange(request, settings, path, info, resultNow)
  const result = await pending
  if (outcome.kind === 'unsent' && result === 'accepted') await fence.giveBack(write)
  if (outcome.kind !== 'responded') return
  if (result === 'accepted') report.accepted(request.req, write)
  else report.count(request.req, info, result)
}

type Decided = Decision | TokenRejection

/** With leases on, the seal is checked first. Otherwise a stale owner could send its successor's number. */
function decide(
  { fence, seals }: Fencing,
  write: Write,
  presented: PresentedToken,
  how: 'decide' | 'observe',
): Decided | Promise<Decided> {
  const rejection = seals?.verifyToken(write.scope, presented)
  if (rejection instanceof Promise) return rejection.then((found) => found ?? fence[how](write))
  return rejection ?? fence[how](write)
}

/** Awaits a step, and watches the client meanwhile. If it disconnects, the write is never sent. */
async function wait<T>(
  { barrier, report }: WriteDependencies,
  request: Request,
  write: Write,
  where: 'commit' | 'barrier',
  step: Promise<T>,
): Promise<T> {
  const { req, res, upload } = request
  const leave = () => barrier.leave(write)
  res.once('close', leave)
  const stopWatching = onDisconnect(req.socket, leave, request.isNew)
  request.isNew = false
  if (upload !== undefined) upload.waits = true
  const endWait = report.waiting(req, write, where)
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
  { route }: Covered,
): SettleRule {
  const current = currentSettings()
  const target = current === settings ? undefined : resolve(current, request)
  return target?.kind === 'write'
    ? settleRuleOf(current.config, target.route.config)
    : settleRuleOf(settings.config, route.config)
}

const RENAMED =
  'The scopes of this route have new names, and writes under the old ones have not ended yet. Nothing was forwarded. Try again.'

const DISPUTED =
  'Older replicas name the scopes of this route differently, or differ in who issues tokens. Try again when they have ended. If they belong to another API, its proxies need a schema or prefix of their own in the store.'
