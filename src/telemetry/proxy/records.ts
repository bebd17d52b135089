/** Passes each write and each invalid request to the records, once. */
import type { IncomingMessage } from 'node:http'
import { RequestHeaders } from '../../http/headers.ts'
import { pathNamesResource } from '../../diagnostics/routes/resource-path.ts'
import type { Recorder } from '../../diagnostics/records/recorder.ts'
import type { Forwarded, Unenforced, WriteEvent } from '../../core/proxy/write-event.ts'
import { unfencedTraffic, type Compare, type Plan } from '../../core/proxy/plan.ts'
import type { Request } from '../../core/proxy/request.ts'
import type { ReportDependencies, ReportSettings } from './dependencies.ts'

export function recordWrite(
  recorder: Recorder<Request>,
  request: Request,
  settings: ReportSettings,
  plan: Plan,
  event: WriteEvent,
): void {
  if (isUnenforced(event) && isEndless(request)) return
  recorder.record(request, event, settings.recording)
  if ('decision' in event && 'route' in plan && plan.route.declared.items.length > 0)
    recordNames(recorder, request, plan, event)
}

/** If enforcing would refuse a write that can stay open for days, that is recorded now, and not at its end. */
export function recordIfEndless(
  recorder: Recorder<Request>,
  request: Request,
  { recording }: ReportSettings,
  event: Unenforced,
): void {
  if (isEndless(request)) recorder.record(request, event, recording)
}

/** A request was refused before it had a plan. */
export function recordInvalid(
  { recorder, clients }: Pick<ReportDependencies, 'recorder' | 'clients'>,
  req: IncomingMessage,
  reason: string,
): void {
  const { remote, client = remote } = clients.of(req)
  const request = { reason, method: req.method, sender: client }
  recorder.recordInvalid(request, new RequestHeaders(req.rawHeaders))
}

/** A WebSocket or a subscription. */
function isEndless(request: Request): boolean {
  return unfencedTraffic(request) === 'read'
}

function isUnenforced(event: WriteEvent): boolean {
  if (event.kind !== 'observed' && event.kind !== 'passed') return false
  return event.decision !== 'accepted' && event.decision !== 'skipped' && event.decision !== 'read'
}

/** These methods may change what their URL names. */
const CHANGING: ReadonlySet<string> = new Set(['POST', 'PUT', 'PATCH', 'DELETE'])

/** Only the fence's acceptance shows that the sender holds the names. */
function recordNames(
  { names }: Recorder<Request>,
  { method }: Request,
  { claims, route, path }: Compare,
  { decision, outcome }: Forwarded,
): void {
  if (decision !== 'accepted' || outcome.kind === 'unsent') return
  const now = Date.now()
  const scopes = claims.map(({ scope }) => scope)
  for (const scope of scopes) names.count(scope, 1, now)
  const hasSucceeded = outcome.kind === 'responded' && outcome.status >= 200 && outcome.status < 300
  if (hasSucceeded && CHANGING.has(method) && pathNamesResource(route))
    names.compare(method, path, scopes, now)
}
