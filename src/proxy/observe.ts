/** A write on routes with `mode: observe`. It is forwarded at once, and the fence's decision is only reported. */
import { observe, type Parts, type Rejected } from '../fence/admission.ts'
import type { Result } from '../http/problems.ts'
import { authorize } from './authorize.ts'
import type { WriteDependencies } from './dependencies.ts'
import { holdOf } from './hold.ts'
import type { Observed } from './open-observed.ts'
import { unfencedTraffic, type Compare } from './plan.ts'
import type { NotAdmitted } from './report.ts'
import type { Request } from './request.ts'
import type { ProxySettings } from './settings.ts'
import { partsOf, verifyThen } from './verify.ts'

type Verdict = Result | 'skipped'

export async function observeWrite(
  deps: WriteDependencies,
  settings: ProxySettings,
  request: Request,
  plan: Compare,
): Promise<undefined> {
  const { fence, report, unfenced, openObserved } = deps
  const { path, claims, rules, route } = plan
  const traffic = unfencedTraffic(request)
  const unauthorized = authorize(settings, deps.clients, request, claims)
  if (unauthorized !== undefined) {
    const { result, claim } = unauthorized
    const info = { route: route.label, scope: claim.scope }
    return unfenced.forward(request, settings, {
      kind: 'forward',
      rules,
      info,
      result,
      path,
      traffic,
    })
  }

  const parts = partsOf(plan, report, request)
  const [write] = parts
  const pending = decide(deps, settings, request, plan, parts)
  const isAccepted = Promise.resolve(pending).then((verdict) => verdict === 'accepted')
  const open = parts.map((part) => ({ write: part, request, isAccepted, isOverlapped: false }))
  const older = open.flatMap((observed) => openObserved.add(observed))
  const overlaps = reportOverlaps(deps, settings, isAccepted, older)

  const info = { route: write.route, scope: write.scope, token: write.token, parts: write.parts }
  const known = pending instanceof Promise || pending === 'skipped' ? undefined : pending
  const outcome = await unfenced
    .write(request, settings, path, { traffic, write: info, result: known })
    .finally(() => open.forEach((observed) => openObserved.delete(observed)))
  const [verdict] = await Promise.all([pending, overlaps])
  if (verdict !== 'accepted') {
    if (outcome.kind === 'responded') report.count(request.req, info, verdict)
  } else if (outcome.kind === 'unsent') await fence.giveBack(write)
  else report.unfenced.observedEnded(request, write, outcome, open)
}

/** What enforcing would do with the write. Returns a promise only if it needs the store. */
function decide(
  deps: WriteDependencies,
  settings: ProxySettings,
  request: Request,
  plan: Compare,
  parts: Parts,
): Verdict | Promise<Verdict> {
  const { fence, report } = deps
  const { claims, route, path } = plan
  const toVerdict = (decided: Rejected<NotAdmitted> | 'skipped' | undefined): Verdict => {
    if (decided === 'skipped') return (request.verdict = decided)
    if (decided === undefined || decided.reason.verdict === 'left') return 'accepted'
    const { write, reason } = decided
    const details = 'highest' in reason ? reason : {}
    report.unfenced.letThrough(
      request,
      settings,
      write,
      decided.reason.verdict,
      'observed',
      details,
    )
    return decided.reason.verdict
  }
  // Enforcing would record nothing now. Other replicas may enforce the marks that the write would raise.
  const hold = holdOf(deps, plan)
  if (hold !== undefined) {
    const isRefused = hold.whenReleased === undefined
    return toVerdict(isRefused ? { write: parts[0], reason: { verdict: hold.refusal } } : 'skipped')
  }
  const decided = verifyThen(deps, settings.config, claims, parts, () => observe(fence, parts))
  if (!(decided instanceof Promise)) return toVerdict(decided)
  settings.routes.checkLooseNames(route, path)
  return decided.then(toVerdict)
}

/** Enforcing would have held the newer write back. If either would be refused, that is reported instead. */
async function reportOverlaps(
  { report }: WriteDependencies,
  settings: ProxySettings,
  isNewerAccepted: Promise<boolean>,
  older: readonly Observed[],
): Promise<void> {
  if (!(await isNewerAccepted)) return
  for (const observed of older) {
    if (!(await observed.isAccepted) || observed.isOverlapped) continue
    observed.isOverlapped = true
    report.unfenced.overlapped(observed.request, settings, observed.write)
  }
}
