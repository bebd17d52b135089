import type { IncomingMessage, ServerResponse } from 'node:http'
import type { Legacy } from '../base/legacy.ts'
import type { Facts, Outcome } from '../base/outcome.ts'
import type { Sender, WriteInfo } from '../base/sender.ts'
import { formatToken } from '../base/token.ts'
import type { Decision } from '../fence/decision.ts'
import type { TokenRejection } from '../fence/seal.ts'
import type { WaitResult, Write } from '../fence/write.ts'
import type { EndpointReport } from '../http/endpoint.ts'
import { fail, type Problem, type Refusal, type ResponseDetails } from '../http/problems.ts'
import { logFailure } from '../telemetry/failure.ts'
import { CHECK_FAILED } from '../telemetry/records/types.ts'
import { UNROUTED, type Plan } from './plan.ts'
import { recordWrite } from './recording.ts'
import { count, type Counted } from './report/count.ts'
import type { ReportDependencies, ResponseDependencies } from './report/dependencies.ts'
import { reportExchange, reportUnknownOutcome, respondToOutcome } from './report/exchange.ts'
import { dropWrite, refuseWrite, type RefusalDetails } from './report/refusal.ts'
import { describeSender } from './report/sender.ts'
import { UnfencedReport } from './report/unfenced.ts'
import type { Request } from './request.ts'
import type { ProxySettings } from './settings.ts'
import { SettleWarnings } from './settle-warnings.ts'

export type NotAdmitted = Exclude<Decision, { verdict: 'admitted' }> | TokenRejection

const OUT_OF_ORDER =
  'The proxy could not confirm that this write is in order, because of a bug that its operator should report. Nothing was forwarded. Try again.'

/**
 * Reports the result of a request to the client, the log, the metrics, the history and the records. The
 * decisions are made in `plan.ts` and `write.ts`. The table `REFUSALS` says how each refusal is reported.
 */
export class Report {
  readonly settle: SettleWarnings
  readonly unfenced: UnfencedReport
  readonly #deps: ResponseDependencies

  constructor(deps: ReportDependencies, legacy: () => readonly Legacy[]) {
    this.#deps = { ...deps, legacy }
    this.settle = new SettleWarnings(deps)
    this.unfenced = new UnfencedReport(this.#deps)
  }

  /** Records the client's identity, which Node forgets when the connection closes. */
  received(req: IncomingMessage): void {
    this.#deps.clients.peerOf(req.socket)
  }

  begin(req: IncomingMessage): void {
    this.#deps.tracing?.begin(req)
  }

  identified(req: IncomingMessage, requestId: string): void {
    this.#deps.accessLog.begin(req, requestId)
  }

  end(req: IncomingMessage, res: ServerResponse): void {
    this.#deps.tracing?.end(req, res)
    this.#deps.accessLog.end(req, res)
  }

  failed(error: unknown): void {
    logFailure(
      this.#deps.log,
      'request_failed',
      error,
      'a request failed because of an unexpected error',
    )
  }

  /** Every planned request ends here, whatever its mode and result are. */
  record(request: Request, settings: ProxySettings, plan: Plan): void {
    recordWrite(this.#deps.recorder, request, settings, plan)
  }

  forEndpoint({ req, res, id }: Request): EndpointReport {
    const { recorder, clients } = this.#deps
    return {
      count: (result) => this.count(req, UNROUTED, result),
      reject: (problem) => {
        if (problem === 'leases-off' && req.method === 'POST')
          recorder.recordRefusedLeaseRequest(problem, clients.of(req))
        this.reject(req, res, problem, { requestId: id })
      },
    }
  }

  inFlight({ route }: Write, change: 1 | -1): void {
    this.#deps.metrics.of(route).inFlight += change
  }

  /** A write begins to wait. Call the returned function when the wait is over. */
  waiting(req: IncomingMessage, { route }: Write, where: 'commit' | 'barrier'): () => void {
    const { metrics, tracing } = this.#deps
    const meter = metrics.of(route)
    const since = performance.now()
    const endSpan = tracing?.wait(req, where)
    meter.waiting++
    return () => {
      meter.waiting--
      endSpan?.()
      if (where === 'barrier') metrics.barrierWait.observe((performance.now() - since) / 1000)
    }
  }

  /** See `describeSender`. */
  senderOf(request: Request): Sender {
    return describeSender(this.#deps.clients, request)
  }

  count(req: IncomingMessage, info: WriteInfo, result: Counted): void {
    count(this.#deps, req, info, result)
  }

  /** Rejects a request before the fence. The path is not logged, because it may contain a lease id. */
  reject(
    req: IncomingMessage,
    res: ServerResponse,
    problem: Problem,
    details: ResponseDetails,
  ): void {
    const { refusals, clients } = this.#deps
    this.count(req, UNROUTED, 'refused')
    refusals.warn(
      {
        event: 'request_refused',
        result: problem,
        reason: details.detail,
        method: req.method,
        requestId: details.requestId,
      },
      'a request was refused before it reached the fence',
      () => clients.of(req),
    )
    fail(req, res, problem, details)
  }

  /** Refuses a write. If one token is at fault, `info` is its part. */
  refuse(request: Request, refusal: Refusal, info: WriteInfo, details?: RefusalDetails): void {
    refuseWrite(this.#deps, request, refusal, info, details)
  }

  /** Responds to a write that the fence did not admit. */
  notAdmitted(request: Request, write: Write, decision: NotAdmitted): void {
    if (decision.verdict === 'left') dropWrite(this.#deps, request, write)
    else this.refuse(request, decision.verdict, write, 'highest' in decision ? decision : {})
  }

  /** Responds to an admitted write that did not pass the barrier. */
  refusedAtBarrier(request: Request, write: Write, turn: Exclude<WaitResult, 'go'>): void {
    if (turn === 'left') this.abandonedWait(request, write)
    else this.refuse(request, turn, write, turn === 'busy' ? { event: 'barrier_timeout' } : {})
  }

  /** The client disconnected while its write waited for older ones. */
  abandonedWait(request: Request, write: Write): void {
    const { metrics, history } = this.#deps
    metrics.abandonedWaits.inc()
    for (const { route, scope, token, sender } of write.parts ?? [write])
      history.note({ event: 'barrier_timeout', route, scope, token, result: 'left' }, sender)
    dropWrite(this.#deps, request, write)
  }

  /** Responds to a write whose `part` has failed the last check. */
  outOfOrder(request: Request, part: Write): void {
    const { refusals, clients } = this.#deps
    const { route, scope } = part
    const about = { route, scope, token: formatToken(part.token), requestId: request.id }
    refusals.error(
      { event: 'guarantee_check_failed', ...about, ...clients.of(request.req) },
      'a write has passed the barrier, but failed the last check of its order, and was not sent; this is a bug in fencing-proxy, please report it',
    )
    this.refuse(request, 'unavailable', part, { detail: OUT_OF_ORDER })
    // The records keep these writes apart from those that the store has caused.
    request.result = CHECK_FAILED
  }

  /** See `reportExchange`. */
  exchanged(
    request: Request,
    settings: ProxySettings,
    route: string,
    began: number,
    facts: Facts,
  ): Outcome {
    return reportExchange(this.#deps, request, settings, route, began, facts)
  }

  /** Reports the end of an admitted write, and responds if the upstream did not. */
  writeEnded(request: Request, write: Write, outcome: Outcome): void {
    if (outcome.kind === 'responded') {
      this.count(request.req, write, 'accepted')
      for (const { route, scope, token, sender } of write.parts ?? [write])
        this.#deps.history.note({ event: 'write', route, scope, token }, sender)
      return
    }
    if (outcome.kind === 'unknown') reportUnknownOutcome(this.#deps, request, write, outcome)
    respondToOutcome(this.#deps, request, write, outcome)
  }
}
