import type { Log } from '../../base/log.ts'
import type { Clients } from '../../http/client.ts'
import type { AccessLog } from '../../telemetry/access-log.ts'
import type { History } from '../../telemetry/history/history.ts'
import type { Metrics } from '../../telemetry/metrics.ts'
import type { RecordSettings } from '../../telemetry/records/reclassify.ts'
import type { Recorder } from '../../telemetry/records/recorder.ts'
import type { ThrottledLog } from '../../telemetry/throttled-log.ts'
import type { Tracing } from '../../telemetry/tracing.ts'
import type { Request } from '../request.ts'
import type { ProxySettings } from '../settings.ts'

/** The proxy gets such snapshots, and passes them back with its events. */
export interface ReportSettings extends ProxySettings {
  readonly recording: RecordSettings
}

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
