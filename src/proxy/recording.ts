/** Passes each write to the records, once. */
import type { Refusal } from '../http/problems.ts'
import { pathNamesResource } from '../routing/resource-path.ts'
import type { Recorder } from '../telemetry/records/recorder.ts'
import type { Disposition } from '../telemetry/records/types.ts'
import { unfencedTraffic, type Compare, type Plan } from './plan.ts'
import type { Request } from './request.ts'
import type { ProxySettings } from './settings.ts'

/** Call it when a planned request is over. Does nothing for a read. */
export function recordWrite(
  recorder: Recorder<Request>,
  request: Request,
  { recording }: ProxySettings,
  plan: Plan,
): void {
  const route = 'route' in plan ? plan.route.label : plan.info?.route
  if (route === undefined || request.isRecorded) return
  const { verdict, result = plan.kind === 'forward' ? 'passed' : 'accepted' } = request
  recorder.record(request, route, verdict ?? result, handlingOf(request, plan), recording)
  if ('route' in plan && plan.route.declared.items.length > 0) recordNames(recorder, request, plan)
}

/** These methods may change what their URL names. */
const CHANGING: ReadonlySet<string> = new Set(['POST', 'PUT', 'PATCH', 'DELETE'])

/** Only the fence's acceptance shows that the sender holds the names. */
function recordNames(
  { names }: Recorder<Request>,
  { method, verdict, outcome }: Request,
  { claims, route, path }: Compare,
): void {
  if (verdict !== undefined || outcome === undefined || outcome.kind === 'unsent') return
  const now = Date.now()
  const scopes = claims.map(({ scope }) => scope)
  for (const scope of scopes) names.count(scope, 1, now)
  const hasSucceeded = outcome.kind === 'responded' && outcome.status >= 200 && outcome.status < 300
  if (hasSucceeded && CHANGING.has(method) && pathNamesResource(route))
    names.compare(method, path, scopes, now)
}

/**
 * A WebSocket or a subscription can stay open for days. If enforcing would refuse it, that must be known before it
 * ends.
 */
export function recordIfEndless(
  recorder: Recorder<Request>,
  request: Request,
  { recording }: ProxySettings,
  route: string,
  refusal: Refusal,
  handling: Disposition,
): void {
  if (unfencedTraffic(request) !== 'read') return
  request.isRecorded = true
  recorder.record(request, route, refusal, handling, recording)
}

function handlingOf({ verdict, outcome }: Request, plan: Plan): Disposition {
  const isSent = outcome !== undefined && outcome.kind !== 'unsent'
  if (!isSent && verdict === undefined) return 'refused'
  if (plan.kind === 'fence') return 'fenced'
  return plan.kind === 'forward' && plan.isExempt === true ? 'passed' : 'observed'
}
