import type { Log } from '../../base/log.ts'
import type { Clients } from '../../http/client.ts'
import type { AccessLog } from '../../telemetry/access-log.ts'
import type { History } from '../../telemetry/history/history.ts'
import type { Metrics } from '../../telemetry/metrics.ts'
import type { Recorder } from '../../telemetry/records/recorder.ts'
import type { ThrottledLog } from '../../telemetry/throttled-log.ts'
import type { Tracing } from '../../telemetry/tracing.ts'
import type { Request } from '../request.ts'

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
