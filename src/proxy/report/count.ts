import type { IncomingMessage } from 'node:http'
import type { WriteInfo } from '../../base/sender.ts'
import type { Result } from '../../http/problems.ts'
import type { ReportDependencies } from './dependencies.ts'

/** Values of the label `result` of `fencing_requests_total`. */
export type Counted =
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
  /** Forwarded in observe mode without a comparison, because the store was busy or a reload was not in effect yet. */
  | 'skipped'

/** Gives a request's result to the metrics, its span and the access log. */
export function count(
  { metrics, tracing, accessLog }: ReportDependencies,
  req: IncomingMessage,
  info: WriteInfo,
  result: Counted,
): void {
  metrics.of(info.route).count(result)
  tracing?.recordResult(req, info, result)
  accessLog.recordResult(req, info, result)
}
