import type { Outcome } from '../../base/outcome.ts'
import type { WriteInfo } from '../../base/sender.ts'
import type { Write } from '../../fence/write.ts'
import { fail, type Refusal } from '../../http/problems.ts'
import { OVERLAPPED } from '../../telemetry/records/types.ts'
import type { Observed } from '../open-observed.ts'
import { recordIfEndless } from '../recording.ts'
import type { Request } from '../request.ts'
import type { ProxySettings } from '../settings.ts'
import { timeoutMessage } from '../timed-out.ts'
import { count } from './count.ts'
import type { ResponseDependencies } from './dependencies.ts'
import { respondToOutcome, type NoResponse } from './exchange.ts'
import { reportCauses, type RefusalDetails } from './refusal.ts'
import { describeSender } from './sender.ts'

/** Reports the requests that skip the barrier: reads, observed writes, and writes that the settings let pass. */
export class UnfencedReport {
  readonly #deps: ResponseDependencies
  readonly #overlapped = new WeakSet<Request>()

  constructor(deps: ResponseDependencies) {
    this.#deps = deps
  }

  /** A write is forwarded although the fence would refuse it. */
  letThrough(
    request: Request,
    settings: ProxySettings,
    info: WriteInfo,
    refusal: Refusal,
    handling: 'observed' | 'passed',
    { detail, highest }: RefusalDetails = {},
  ): void {
    const { recorder, history, clients } = this.#deps
    const { route, scope } = info
    request.verdict = refusal
    recordIfEndless(recorder, request, settings, route, refusal, handling)
    if (refusal === 'stale' || refusal === 'unissued') {
      // A bad token has the same events in both modes.
      reportCauses(this.#deps, { request, refusal, mode: 'observe', detail, highest }, info)
    } else {
      history.note({ event: 'write_passed', route, scope, result: refusal }, () =>
        describeSender(clients, request),
      )
    }
  }

  /** An observed write is still open, and a newer owner's write has begun. */
  overlapped(request: Request, { recording }: ProxySettings, write: Write): void {
    const { history, recorder } = this.#deps
    const { route, scope, token, sender } = write
    history.note({ event: 'write', route, scope, token, result: OVERLAPPED }, sender)
    // The history has an entry for each scope, and the records count writes.
    if (this.#overlapped.has(request)) return
    this.#overlapped.add(request)
    recorder.recordOverlap(request, route, recording)
  }

  /** Reports the end of an observed write that enforcing would have accepted. */
  observedEnded(
    { req }: Request,
    write: Write,
    outcome: Exclude<Outcome, { kind: 'unsent' }>,
    parts: readonly Observed[],
  ): void {
    const { history } = this.#deps
    if (outcome.kind === 'responded') count(this.#deps, req, write, 'accepted')
    for (const part of parts) {
      const { route, scope, token, sender } = part.write
      if (outcome.kind === 'unknown')
        history.note({ event: 'outcome_unknown', route, scope, token, result: outcome.why }, sender)
      else if (!part.isOverlapped) history.note({ event: 'write', route, scope, token }, sender)
    }
  }

  /** Responds to a write that got no upstream response. */
  failed(request: Request, info: WriteInfo, outcome: NoResponse): void {
    const { refusals, clients } = this.#deps
    if (outcome.why === 'timeout') {
      const { route, scope } = info
      refusals.warn(
        { event: 'outcome_unknown', route, scope, reason: outcome.why, requestId: request.id },
        timeoutMessage(request),
        () => clients.of(request.req),
      )
    }
    respondToOutcome(this.#deps, request, info, outcome)
  }

  /** Reports a finished read, and responds if the upstream did not. */
  readEnded(request: Request, route: string, outcome: Outcome): void {
    const { req, res, id } = request
    count(this.#deps, req, { route }, 'read')
    if (outcome.kind === 'responded') return
    if (outcome.why === 'left') req.socket.destroy()
    else if (outcome.why === 'busy' && outcome.detail !== undefined) {
      fail(req, res, 'read-busy', { requestId: id, detail: outcome.detail })
    } else fail(req, res, READ_PROBLEMS[outcome.why], { requestId: id })
  }
}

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
