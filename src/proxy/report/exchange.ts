/** Reports an exchange with the upstream, and finds the result of a write that got no response. */
import { outcomeOf, upstreamMs, type Facts, type Outcome } from '../../base/outcome.ts'
import type { WriteInfo } from '../../base/sender.ts'
import { formatToken } from '../../base/token.ts'
import type { Write } from '../../fence/write.ts'
import type { Request } from '../request.ts'
import type { ProxySettings } from '../settings.ts'
import { timeoutDetail, timeoutMessage } from '../timed-out.ts'
import type { ReportDependencies, ResponseDependencies } from './dependencies.ts'
import { dropWrite, refuseWrite } from './refusal.ts'

export type NoResponse = Exclude<Outcome, { kind: 'responded' }>

/** For every finished exchange, also of a read. `began` is a `performance.now()` time. */
export function reportExchange(
  { recorder, refusals, clients, metrics }: ReportDependencies,
  request: Request,
  { recording }: ProxySettings,
  route: string,
  began: number,
  facts: Facts,
): Outcome {
  const { req, id } = request
  const now = performance.now()
  const outcome = (request.outcome = outcomeOf(facts))
  // A WebSocket is open for as long as its client likes.
  if (!request.isUpgrade) request.upstreamMs = upstreamMs(facts, now)
  recorder.recordExchange(outcome, recording)
  if (outcome.kind === 'unsent' && outcome.why === 'unreachable') {
    refusals.warn(
      { event: 'backend_unreachable', route, requestId: id, err: outcome.cause },
      'no connection to the upstream',
      () => clients.of(req),
    )
  }
  const code = outcome.kind === 'responded' ? outcome.status.toString() : outcome.why
  metrics.of(route).exchanged(code, (now - began) / 1000)
  return outcome
}

/** For a fenced write, in each of its scopes. */
export function reportUnknownOutcome(
  { metrics, history, log, clients }: ReportDependencies,
  request: Request,
  write: Write,
  { why, cause }: Extract<Outcome, { kind: 'unknown' }>,
): void {
  metrics.unknownOutcomes.inc({ route: write.route, reason: why })
  for (const { route, scope, token, sender } of write.parts ?? [write]) {
    history.note({ event: 'outcome_unknown', route, scope, token, result: why }, sender)
    log.warn(
      {
        event: 'outcome_unknown',
        route,
        scope,
        token: formatToken(token),
        reason: why,
        requestId: request.id,
        ...clients.of(request.req),
        err: cause,
      },
      why === 'timeout' ? timeoutMessage(request) : OUTCOME_UNKNOWN,
    )
  }
}

/** Ends a write that got no upstream response, whether it is fenced or not. */
export function respondToOutcome(
  deps: ResponseDependencies,
  request: Request,
  info: WriteInfo,
  outcome: NoResponse,
): void {
  switch (outcome.why) {
    case 'left':
      dropWrite(deps, request, info)
      return
    case 'overtaken':
      refuseWrite(deps, request, 'superseded', info)
      return
    case 'unreachable':
      refuseWrite(deps, request, 'unreachable', info)
      return
    case 'busy':
      refuseWrite(deps, request, 'busy', info, { detail: outcome.detail ?? NO_CONNECTION })
      return
    case 'stopping':
    case 'unavailable':
      refuseWrite(deps, request, outcome.kind === 'unsent' ? 'unavailable' : 'unknown', info)
      return
    case 'reset':
      refuseWrite(deps, request, 'unknown', info)
      return
    case 'timeout':
      refuseWrite(deps, request, 'unknown', info, {
        status: 504,
        detail: timeoutDetail(request, info.once === true),
      })
      return
    case 'client-timeout':
      if (outcome.kind === 'unsent') refuseWrite(deps, request, 'incomplete', info)
      else refuseWrite(deps, request, 'unknown', info, { status: 408 })
      return
    default:
      outcome satisfies never
  }
}

const OUTCOME_UNKNOWN =
  'it is unknown whether the upstream applied this write; newer owners wait until it has settled'

const NO_CONNECTION = 'No connection to the upstream was free in time. Nothing was sent. Try again.'
