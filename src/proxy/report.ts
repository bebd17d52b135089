import type { IncomingMessage, ServerResponse } from 'node:http'
import { LEGACY_HINTS, type Legacy } from '../base/legacy.ts'
import { outcomeOf, upstreamMs, type Facts, type Outcome } from '../base/outcome.ts'
import type { WriteInfo, Sender } from '../base/sender.ts'
import type { WaitResult, Write } from '../fence/write.ts'
import {
  REFUSALS,
  UNKNOWN_ONCE,
  fail,
  refuse,
  type ResponseDetails,
  type Problem,
  type Refusal,
  type Result,
} from '../http/problems.ts'
import type { EndpointReport } from '../http/endpoint.ts'
import type { AccessLog } from '../telemetry/access-log.ts'
import { logFailure } from '../telemetry/failure.ts'
import type { Recorder } from '../telemetry/records/recorder.ts'
import { OVERLAPPED } from '../telemetry/records/types.ts'
import type { Observed } from './open-observed.ts'
import { UNROUTED, type Plan } from './plan.ts'
import { recordIfEndless, recordWrite } from './recording.ts'
import type { ProxySettings } from './settings.ts'
import { timeoutDetail, timeoutMessage } from './timed-out.ts'
import type { Request } from './request.ts'
import { isOvertaken } from '../fence/admission.ts'
import type { Decision } from '../fence/decision.ts'
import type { History } from '../telemetry/history/history.ts'
import type { Log } from '../base/log.ts'
import type { Metrics } from '../telemetry/metrics.ts'
import type { ThrottledLog } from '../telemetry/throttled-log.ts'
import type { Clients } from '../http/client.ts'
import { readablePath } from '../http/target.ts'
import type { TokenRejection } from '../fence/seal.ts'
import { SettleWarnings } from './settle-warnings.ts'
import { formatToken, type Token } from '../base/token.ts'
import type { Tracing } from '../telemetry/tracing.ts'

/** Values of the label `result` of `fencing_requests_total`. */
type Counted =
  | Result
  /** Forwarded without the fence, as reads are. */
  | 'read'
  /** For the lease service. */
  | 'lease'
  /** The client disconnected before the response. */
  | 'left'
  /** Refused before the fence, such as a malformed request. */
  | 'refused'
  /** Handled by the proxy itself, such as `OPTIONS *`. */
  | 'answered'
  /** Forwarded in observe mode without a comparison, because the store was busy. */
  | 'skipped'

export type NotAdmitted = Exclude<Decision, { verdict: 'admitted' }> | TokenRejection

export interface ReportDependencies {
  readonly metrics: Metrics
  readonly log: Log
  readonly refusals: ThrottledLog
  readonly accessLog: AccessLog
  readonly history: History
  readonly recorder: Recorder<Request>
  readonly clients: Clients
  readonly tracing: Tracing | undefined
}

/**
 * Reports the result of a request to the client, the log, the metrics, the history and the records. The
 * decisions are made in `plan.ts` and `write.ts`.
 */
export class Report {
  readonly settle: SettleWarnings
  readonly #metrics: Metrics
  readonly #log: Log
  readonly #refusals: ThrottledLog
  readonly #accessLog: AccessLog
  readonly #history: History
  readonly #recorder: Recorder<Request>
  readonly #clients: Clients
  readonly #tracing: Tracing | undefined
  readonly #legacy: () => readonly Legacy[]
  readonly #overlapped = new WeakSet<Request>()

  constructor(
    { metrics, log, refusals, accessLog, history, recorder, clients, tracing }: ReportDependencies,
    legacy: () => readonly Legacy[],
  ) {
    this.settle = new SettleWarnings({ metrics, log, history })
    this.#metrics = metrics
    this.#log = log
    this.#refusals = refusals
    this.#accessLog = accessLog
    this.#history = history
    this.#recorder = recorder
    this.#clients = clients
    this.#tracing = tracing
    this.#legacy = legacy
  }

  /** Records the client's identity, which Node forgets when the connection closes. */
  received(req: IncomingMessage): void {
    this.#clients.peerOf(req.socket)
  }

  begin(req: IncomingMessage): void {
    this.#tracing?.begin(req)
  }

  identified(req: IncomingMessage, requestId: string): void {
    this.#accessLog.begin(req, requestId)
  }

  end(req: IncomingMessage, res: ServerResponse): void {
    this.#tracing?.end(req, res)
    this.#accessLog.end(req, res)
  }

  failed(error: unknown): void {
    logFailure(
      this.#log,
      'request_failed',
      error,
      'a request failed because of an unexpected error',
    )
  }

  /** Every planned request ends here, whatever its mode and result are. */
  record(request: Request, settings: ProxySettings, plan: Plan): void {
    recordWrite(this.#recorder, request, settings, plan)
  }

  forEndpoint({ req, res, id }: Request): EndpointReport {
    return {
      count: (result) => this.count(req, UNROUTED, result),
      reject: (problem) => {
        if (problem === 'leases-off' && req.method === 'POST')
          this.#recorder.recordRefusedLeaseRequest(problem, this.#clients.of(req))
        this.reject(req, res, problem, { requestId: id })
      },
    }
  }

  inFlight({ route }: Write, change: 1 | -1): void {
    this.#metrics.of(route).inFlight += change
  }

  /** A write begins to wait. Call the returned function when the wait is over. */
  waiting(req: IncomingMessage, { route }: Write, where: 'commit' | 'barrier'): () => void {
    const meter = this.#metrics.of(route)
    const since = performance.now()
    const endSpan = this.#tracing?.wait(req, where)
    meter.waiting++
    return () => {
      meter.waiting--
      endSpan?.()
      if (where === 'barrier') this.#metrics.barrierWait.observe((performance.now() - since) / 1000)
    }
  }

  /** Describes the sender for the log and the history. Expensive: see `Clients.of`. */
  senderOf(request: Request): Sender {
    return describeSender(this.#clients, request)
  }

  count(req: IncomingMessage, info: WriteInfo, result: Counted): void {
    this.#metrics.of(info.route).count(result)
    this.#tracing?.recordResult(req, info, result)
    this.#accessLog.recordResult(req, info, result)
  }

  /** Rejects a request before the fence. The path is not logged, because it may contain a lease id. */
  reject(
    req: IncomingMessage,
    res: ServerResponse,
    problem: Problem,
    details: ResponseDetails,
  ): void {
    this.count(req, UNROUTED, 'refused')
    this.#refusals.warn(
      {
        event: 'request_refused',
        result: problem,
        reason: details.detail,
        method: req.method,
        requestId: details.requestId,
      },
      'a request was refused before it reached the fence',
      () => this.#clients.of(req),
    )
    fail(req, res, problem, details)
  }

  /** Refuses a write. `event` overrides the default log event. */
  refuse(
    request: Request,
    refusal: Refusal,
    info: WriteInfo,
    {
      detail = refusal === 'unknown' && info.once === true ? UNKNOWN_ONCE : undefined,
      status = REFUSALS[refusal].status === 409 ? request.rules?.staleStatus : undefined,
      event = 'write_refused',
      highest = refusal === 'repeated' ? info.token : undefined,
      hint,
    }: Pick<ResponseDetails, 'highest' | 'hint'> & {
      detail?: string
      status?: number
      event?: 'write_refused' | 'barrier_timeout'
    } = {},
  ): void {
    const { req, res, upload, id } = request
    const causes = causesOf(refusal, info)
    request.result = refusal
    this.count(req, info, refusal)
    for (const part of info.parts ?? [info]) {
      const { route, scope, token } = part
      const isCause = causes.includes(part)
      if (!isCause || !NOTED_BEFORE.has(refusal)) {
        const entry = { event, route, scope, token, result: isCause ? refusal : 'other_scope' }
        this.#history.note(entry, () => this.senderOf(request))
      }
      if (isCause && LOGGED_BEFORE.has(refusal)) continue
      this.#refusals.warn(
        {
          event,
          result: refusal,
          route,
          scope,
          token: token === undefined ? undefined : formatToken(token),
          reason: isCause ? detail : undefined,
        },
        isCause ? REFUSALS[refusal].title : 'The write was refused in another of its scopes',
        () => this.senderOf(request),
      )
    }
    // Discards the buffered body. `refuse` handles the unread rest.
    upload?.destroy()
    const { scope, token, overtakenBy } = causes[0] ?? info
    const scopes = info.parts && causes.flatMap((part) => part.scope ?? [])
    const isConflict = REFUSALS[refusal].status === 409
    const mark = highest ?? (isConflict ? overtakenBy : undefined)
    const showsMark = this.#legacy().includes('marks-in-errors')
    refuse(req, res, refusal, {
      requestId: id,
      scope,
      scopes,
      token,
      detail,
      status,
      highest: showsMark ? mark : undefined,
      hint: isConflict && !showsMark ? LEGACY_HINTS['marks-in-errors'] : hint,
    })
  }

  /** A write is forwarded although the fence would refuse it. */
  letThrough(
    request: Request,
    settings: ProxySettings,
    { route, scope }: WriteInfo,
    result: Refusal,
    handling: 'observed' | 'passed',
  ): void {
    request.verdict = result
    recordIfEndless(this.#recorder, request, settings, route, result, handling)
    if (NOTED_BEFORE.has(result)) return
    this.#history.note({ event: 'write_passed', route, scope, result }, () =>
      this.senderOf(request),
    )
  }

  /** An observed write is still open, and a newer owner's write has begun. */
  overlapped(request: Request, { recording }: ProxySettings, write: Write): void {
    const { route, scope, token, sender } = write
    this.#history.note({ event: 'write', route, scope, token, result: OVERLAPPED }, sender)
    // The history has an entry for each scope, and the records count writes.
    if (this.#overlapped.has(request)) return
    this.#overlapped.add(request)
    this.#recorder.recordOverlap(request, route, recording)
  }

  /** Reports the end of an observed write that enforcing would have accepted. */
  observedEnded(
    { req }: Request,
    write: Write,
    outcome: Exclude<Outcome, { kind: 'unsent' }>,
    parts: readonly Observed[],
  ): void {
    if (outcome.kind === 'responded') this.count(req, write, 'accepted')
    for (const part of parts) {
      const { route, scope, token, sender } = part.write
      if (outcome.kind === 'unknown') {
        const result = outcome.why
        this.#history.note({ event: 'outcome_unknown', route, scope, token, result }, sender)
      } else if (!part.isOverlapped)
        this.#history.note({ event: 'write', route, scope, token }, sender)
    }
  }

  /** Responds to a write that skipped the barrier, and got no upstream response. */
  unfencedFailed(
    request: Request,
    info: WriteInfo,
    outcome: Exclude<Outcome, { kind: 'responded' }>,
  ): void {
    if (outcome.why === 'timeout') {
      const { route, scope } = info
      this.#refusals.warn(
        { event: 'outcome_unknown', route, scope, reason: outcome.why, requestId: request.id },
        timeoutMessage(request),
        () => this.#clients.of(request.req),
      )
    }
    this.#respondToOutcome(request, outcome, info)
  }

  /** The client disconnected and gets no response. Closes the socket, which may be only half-closed. */
  clientDisconnected(request: Request, info: WriteInfo): void {
    const { req, upload } = request
    request.result = 'left'
    this.count(req, info, 'left')
    upload?.destroy()
    req.socket.destroy()
  }

  /** The client disconnected while its write waited for older ones. */
  abandonedWait(request: Request, write: Write): void {
    this.#metrics.abandonedWaits.inc()
    for (const { route, scope, token, sender } of partsOf(write))
      this.#history.note({ event: 'barrier_timeout', route, scope, token, result: 'left' }, sender)
    this.clientDisconnected(request, write)
  }

  /** Reports the stale or unissued tokens of a write, if that is why the fence did not admit it. */
  badTokens(
    request: Request,
    mode: 'enforce' | 'observe',
    write: Write,
    reason: NotAdmitted,
  ): void {
    if (reason.verdict === 'stale') this.#stale(request, mode, write)
    if (reason.verdict === 'unissued') this.#badToken(request, mode, write, reason)
  }

  #stale(request: Request, mode: 'enforce' | 'observe', write: Write): void {
    this.#metrics.staleWrites.inc({ route: write.route, mode })
    for (const part of partsOf(write).filter(isOvertaken))
      this.#badToken(request, mode, part, { verdict: 'stale', highest: part.overtakenBy })
  }

  #badToken(
    request: Request,
    mode: 'enforce' | 'observe',
    write: Write,
    {
      verdict,
      highest,
      detail,
    }: { verdict: 'stale' | 'unissued'; highest: Token | undefined; detail?: string },
  ): void {
    const { route, scope, token } = write
    const event: `${typeof verdict}_write` = verdict === 'stale' ? 'stale_write' : 'unissued_write'
    const result = mode === 'observe' ? 'observed' : undefined
    this.#history.note({ event, route, scope, token, mark: highest, result }, write.sender)
    this.#refusals.warn(
      { event, mode, route },
      mode === 'observe'
        ? `a write with ${WITH_ARTICLE[verdict]} token was forwarded: this route only observes`
        : `a write with ${WITH_ARTICLE[verdict]} token was refused`,
      () => ({
        ...loggedWrite(write),
        highest: highest === undefined ? undefined : formatToken(highest),
        reason: detail,
        ...this.senderOf(request),
      }),
    )
  }

  /** Responds to a write that the fence did not admit. */
  notAdmitted(request: Request, write: Write, decision: NotAdmitted): void {
    const { verdict } = decision
    if (verdict === 'left') {
      this.clientDisconnected(request, write)
      return
    }
    this.badTokens(request, 'enforce', write, decision)
    this.refuse(request, verdict, write, 'highest' in decision ? decision : {})
  }

  /** Responds to an admitted write that did not pass the barrier. */
  refusedAtBarrier(request: Request, write: Write, turn: Exclude<WaitResult, 'go'>): void {
    switch (turn) {
      case 'stale':
        this.#stale(request, 'enforce', write)
        this.refuse(request, turn, write)
        return
      case 'busy':
        this.refuse(request, turn, write, { event: 'barrier_timeout' })
        return
      case 'unavailable':
        this.refuse(request, turn, write)
        return
      case 'left':
        this.abandonedWait(request, write)
        return
      default:
        turn satisfies never
    }
  }

  /** Records a finished upstream exchange. `began` is a `performance.now()` time. */
  exchanged(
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
    this.#recorder.recordExchange(outcome, recording)
    if (outcome.kind === 'unsent' && outcome.why === 'unreachable') {
      this.#refusals.warn(
        { event: 'backend_unreachable', route, requestId: id, err: outcome.cause },
        'no connection to the upstream',
        () => this.#clients.of(req),
      )
    }
    const code = outcome.kind === 'responded' ? outcome.status.toString() : outcome.why
    this.#metrics.of(route).exchanged(code, (now - began) / 1000)
    return outcome
  }

  /** Reports a finished read, and responds if the upstream did not. */
  readEnded(request: Request, route: string, outcome: Outcome): void {
    const { req, res, id } = request
    this.count(req, { route }, 'read')
    if (outcome.kind === 'responded') return
    if (outcome.why === 'left') req.socket.destroy()
    else if (outcome.why === 'busy' && outcome.detail !== undefined) {
      fail(req, res, 'read-busy', { requestId: id, detail: outcome.detail })
    } else fail(req, res, READ_PROBLEMS[outcome.why], { requestId: id })
  }

  /** Reports an owner's write to which the upstream has responded. */
  #accepted(req: IncomingMessage, write: Write): void {
    this.count(req, write, 'accepted')
    for (const { route, scope, token, sender } of partsOf(write))
      this.#history.note({ event: 'write', route, scope, token }, sender)
  }

  /** Reports the end of an admitted write, and responds if the upstream did not. */
  writeEnded(request: Request, write: Write, outcome: Outcome): void {
    if (outcome.kind === 'responded') {
      this.#accepted(request.req, write)
      return
    }
    if (outcome.kind === 'unknown')
      this.#metrics.unknownOutcomes.inc({ route: write.route, reason: outcome.why })
    for (const part of partsOf(write)) this.#noResponse(request, part, outcome)
    this.#respondToOutcome(request, outcome, write)
  }

  #noResponse(
    request: Request,
    write: Write,
    outcome: Exclude<Outcome, { kind: 'responded' }>,
  ): void {
    const { route, scope, token, sender } = write
    if (outcome.kind === 'unknown') {
      this.#history.note(
        { event: 'outcome_unknown', route, scope, token, result: outcome.why },
        sender,
      )
      this.#log.warn(
        {
          event: 'outcome_unknown',
          ...loggedWrite(write),
          reason: outcome.why,
          requestId: request.id,
          ...this.#clients.of(request.req),
          err: outcome.cause,
        },
        outcome.why === 'timeout' ? timeoutMessage(request) : OUTCOME_UNKNOWN,
      )
    }
    if (outcome.why === 'overtaken' && write.overtakenBy !== undefined) {
      const mark = write.overtakenBy
      this.#history.note({ event: 'superseded', route, scope, token, mark }, sender)
      this.#log.info(
        {
          event: 'superseded',
          ...loggedWrite(write),
          highest: formatToken(mark),
          requestId: request.id,
          ...this.#clients.of(request.req),
        },
        'a newer owner took over before this write was fully sent',
      )
    }
  }

  /** Responds to a write that got no upstream response. */
  #respondToOutcome(
    request: Request,
    outcome: Exclude<Outcome, { kind: 'responded' }>,
    info: WriteInfo,
  ): void {
    switch (outcome.why) {
      case 'left':
        this.clientDisconnected(request, info)
        return
      case 'overtaken':
        this.refuse(request, 'superseded', info)
        return
      case 'unreachable':
        this.refuse(request, 'unreachable', info)
        return
      case 'busy':
        this.refuse(request, 'busy', info, { detail: outcome.detail ?? NO_CONNECTION })
        return
      case 'stopping':
      case 'unavailable':
        this.refuse(request, outcome.kind === 'unsent' ? 'unavailable' : 'unknown', info)
        return
      case 'reset':
        this.refuse(request, 'unknown', info)
        return
      case 'timeout':
        this.refuse(request, 'unknown', info, {
          status: 504,
          detail: timeoutDetail(request, info.once === true),
        })
        return
      case 'client-timeout':
        if (outcome.kind === 'unsent') this.refuse(request, 'incomplete', info)
        else this.refuse(request, 'unknown', info, { status: 408 })
        return
      default:
        outcome satisfies never
    }
  }
}

/** Refusals that already have a more detailed history entry. */
const NOTED_BEFORE: ReadonlySet<Refusal> = new Set(['stale', 'unissued', 'superseded', 'unknown'])

/** Refusals that already have a log line. */
const LOGGED_BEFORE: ReadonlySet<Refusal> = new Set([...NOTED_BEFORE, 'unreachable'])

const WITH_ARTICLE = { stale: 'a stale', unissued: 'an unissued' } as const

const OUTCOME_UNKNOWN =
  'it is unknown whether the upstream applied this write; newer owners wait until it has settled'

const NO_CONNECTION = 'No connection to the upstream was free in time. Nothing was sent. Try again.'

const READ_PROBLEMS = {
  unreachable: 'read-unreachable',
  busy: 'read-busy',
  overtaken: 'read-failed',
  reset: 'read-failed',
  timeout: 'read-timeout',
  'client-timeout': 'client-timeout',
  stopping: 'stopping',
  unavailable: 'read-failed',
} as const

/** Kept with the request, because the history and the records both ask. */
export function describeSender(clients: Clients, request: Request): Sender {
  if (request.sender !== undefined) return request.sender
  const { req, id, method, target } = request
  const { remote, client, traceId } = clients.of(req)
  request.sender = { requestId: id, method, path: readablePath(target), remote, client, traceId }
  return request.sender
}

function partsOf(write: Write): readonly Write[] {
  return write.parts ?? [write]
}

/** The parts of a write in whose scopes it was refused. If one token is at fault, `info` is its part. */
function causesOf(refusal: Refusal, info: WriteInfo): readonly WriteInfo[] {
  if (info.parts === undefined || REFUSALS[refusal].status === 403) return [info]
  return refusal === 'stale' || refusal === 'superseded'
    ? info.parts.filter(isOvertaken)
    : info.parts
}

function loggedWrite({ route, scope, token }: Write): {
  route: string
  scope: string
  token: string
} {
  return { route, scope, token: formatToken(token) }
}
