/** Passes each write, each compared read and each invalid request to the records, once. */
import type { IncomingMessage } from 'node:http'
import { READS } from '../../config/config.ts'
import { RequestHeaders } from '../../http/headers.ts'
import { TOKEN_SCOPE } from '../../http/scope-header.ts'
import { readablePath } from '../../http/target.ts'
import { boundedName, MAX_PATH, MAX_USER_AGENT } from '../../evidence/records/examples.ts'
import { shapeOf } from '../../evidence/records/refusal-table.ts'
import type { Example } from '../../evidence/records/types.ts'
import { pathNamesResource } from '../../evidence/routes/resource-path.ts'
import type { Recorder } from '../../evidence/records/recorder.ts'
import type { ForwardedWrite, Unenforced, WriteEvent } from '../../core/proxy/write-event.ts'
import { unfencedTraffic, type FencePlan, type Plan } from '../../core/proxy/plan.ts'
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
  if (!('route' in plan) || plan.route.declared.items.length === 0) {
    recorder.record(request, event, settings.recording)
    return
  }
  const scopes = plan.claims.map(({ scope }) => scope)
  if ('decision' in event) recordNames(recorder, request, plan, event, scopes)
  recorder.record(request, event, settings.recording, scopes)
}

/**
 * Records at once that enforcing would refuse a write that can stay open for days. Other writes are
 * recorded when they end.
 */
export function recordIfEndless(
  recorder: Recorder<Request>,
  request: Request,
  { recording }: ReportSettings,
  event: Unenforced,
): void {
  if (isEndless(request)) recorder.record(request, event, recording)
}

/** Whether the write has replaced its whole resource, unless it was cut off. */
export function isRewrite({ method, headers }: Request, event: WriteEvent): boolean {
  if (method !== 'PUT' || event.kind !== 'fenced' || event.outcome.kind !== 'responded')
    return false
  return event.outcome.status < 300 && !headers.has('content-range')
}

/** Describes a read or a claim. Call `withOwnTexts` before keeping the result. */
export function exampleOfRead({ clients }: ReportDependencies, req: IncomingMessage): Example {
  const { method = '', url = '', headers } = req
  const { remote, client = remote } = clients.of(req)
  const scopes = headers[TOKEN_SCOPE]?.toString() ?? ''
  return {
    method,
    path: readablePath(url).slice(0, MAX_PATH),
    isUpgrade: false,
    hasToken: true,
    sender: client,
    userAgent: headers['user-agent']?.slice(0, MAX_USER_AGENT),
    name: scopes === '' ? undefined : boundedName(shapeOf(scopes)),
  }
}

/** Records a request that was refused before it had a plan. */
export function recordInvalid(
  { recorder, clients }: Pick<ReportDependencies, 'recorder' | 'clients'>,
  req: IncomingMessage,
  reason: string,
  isForProxy = false,
): void {
  const { remote, client = remote } = clients.of(req)
  const request = { reason, method: req.method, sender: client }
  recorder.recordInvalid(request, new RequestHeaders(req.rawHeaders))
  if (!isForProxy) countIfWrite(recorder, req.method)
}

/** Counts an invalid request as a refused write, unless its method shows that it only reads. */
export function countIfWrite(recorder: Recorder<Request>, method: string | undefined): void {
  if (method === undefined || !READS.has(method)) recorder.countRefused('writes')
}

/** Whether the request may be a WebSocket or a subscription. Any read method counts. */
function isEndless(request: Request): boolean {
  return unfencedTraffic(request) === 'read'
}

function isUnenforced(event: WriteEvent): boolean {
  if (event.kind !== 'observed' && event.kind !== 'passed') return false
  return event.decision !== 'accepted' && event.decision !== 'skipped' && event.decision !== 'read'
}

/** These methods may change the resource at their URL. */
const CHANGING: ReadonlySet<string> = new Set(['POST', 'PUT', 'PATCH', 'DELETE'])

/**
 * Records the declared names of an accepted write. Only acceptance by the fence shows that the
 * sender owns those scopes.
 */
function recordNames(
  { names }: Recorder<Request>,
  { method }: Request,
  { route, path }: FencePlan,
  { decision, outcome }: ForwardedWrite,
  scopes: readonly string[],
): void {
  if (decision !== 'accepted' || outcome.kind === 'unsent') return
  const now = Date.now()
  for (const scope of scopes) names.count(scope, 1, now)
  const hasSucceeded = outcome.kind === 'responded' && outcome.status >= 200 && outcome.status < 300
  if (hasSucceeded && CHANGING.has(method) && pathNamesResource(route))
    names.compare(method, path, scopes, now)
}
