/** Turns a refusal into history entries, log lines and a response, as its row of `REFUSALS` says. */
import { LEGACY_HINTS } from '../../base/legacy.ts'
import type { WriteInfo } from '../../base/sender.ts'
import { isOvertaken } from '../../fence/admission.ts'
import {
  REFUSALS,
  UNKNOWN_ONCE,
  refuse,
  type Refusal,
  type RefusalEntry,
  type ResponseDetails,
} from '../../http/problems.ts'
import type { Request } from '../request.ts'
import { count } from './count.ts'
import type { ReportDependencies, ResponseDependencies } from './dependencies.ts'
import { logCause, noteCause, reportOtherScope, type Refused } from './events.ts'

export type RefusalDetails = Pick<ResponseDetails, 'detail' | 'status' | 'highest' | 'hint'> &
  Pick<Refused, 'event'>

/** If one token is at fault, `info` is its part of the write. */
export function refuseWrite(
  deps: ResponseDependencies,
  request: Request,
  refusal: Refusal,
  info: WriteInfo,
  details: RefusalDetails = {},
): void {
  const { event, detail, highest } = details
  const refused: Refused = { request, refusal, mode: 'enforce', event, detail, highest }
  request.result = refusal
  count(deps, request.req, info, refusal)
  const causes = reportCauses(deps, refused, info)
  if (info.parts !== undefined)
    for (const part of info.parts) if (!causes.includes(part)) reportOtherScope(deps, refused, part)
  // Discards the buffered body. `refuse` handles the unread rest.
  request.upload?.destroy()
  respond(deps, refused, info, causes, details)
}

/** Reports a refusal in the scopes that caused it, and returns the write's parts there. */
export function reportCauses(
  deps: ReportDependencies,
  refused: Refused,
  info: WriteInfo,
): readonly WriteInfo[] {
  const { refusal, mode } = refused
  const { history, log, causedBy }: RefusalEntry = REFUSALS[refusal]
  if (refusal === 'stale') deps.metrics.staleWrites.inc({ route: info.route, mode })
  const causes = findCauses(info, causedBy)
  for (const part of causes) {
    if (history !== undefined) noteCause(deps, history, refused, part)
    if (log !== undefined) logCause(deps, log, refused, part)
  }
  return causes
}

function findCauses(info: WriteInfo, causedBy: RefusalEntry['causedBy']): readonly WriteInfo[] {
  if (info.parts === undefined || causedBy === 'token') return [info]
  return causedBy === 'takeover' ? info.parts.filter(isOvertaken) : info.parts
}

function respond(
  { legacy }: ResponseDependencies,
  { request, refusal }: Refused,
  info: WriteInfo,
  causes: readonly WriteInfo[],
  { detail, status, highest, hint }: RefusalDetails,
): void {
  const { req, res, id, rules } = request
  const { scope, token, overtakenBy } = causes[0] ?? info
  const isConflict = REFUSALS[refusal].status === 409
  const showsMark = legacy().includes('marks-in-errors')
  refuse(req, res, refusal, {
    requestId: id,
    scope,
    scopes: info.parts && causes.flatMap((part) => part.scope ?? []),
    token,
    detail: detail ?? (refusal === 'unknown' && info.once === true ? UNKNOWN_ONCE : undefined),
    status: status ?? (isConflict ? rules?.staleStatus : undefined),
    highest: showsMark ? (highest ?? (isConflict ? overtakenBy : undefined)) : undefined,
    hint: isConflict && !showsMark ? LEGACY_HINTS['marks-in-errors'] : hint,
  })
}

/** The client disconnected and gets no response. Closes the socket, which may be only half-closed. */
export function dropWrite(deps: ReportDependencies, request: Request, info: WriteInfo): void {
  const { req, upload } = request
  request.result = 'left'
  count(deps, req, info, 'left')
  upload?.destroy()
  req.socket.destroy()
}
