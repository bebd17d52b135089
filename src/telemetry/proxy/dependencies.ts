import type { Conditions } from '../../model/conditions.ts'
import type { Log } from '../../base/log.ts'
import type { Clients } from '../../http/client.ts'
import type { AccessLog } from '../access-log.ts'
import type { History } from '../../evidence/history/history.ts'
import type { Metrics } from '../metrics.ts'
import type { RecordSettings } from '../../evidence/record-settings.ts'
import type { Recorder } from '../../evidence/records/recorder.ts'
import type { ThrottledLog } from '../throttled-log.ts'
import type { Tracing } from '../tracing.ts'
import type { Request } from '../../core/proxy/request.ts'
import type { ProxySettings } from '../../core/proxy/settings.ts'

/** A settings snapshot. The proxy receives it, and passes it back with its events. */
export interface ReportSettings extends ProxySettings {
  readonly recording: RecordSettings
}

export interface ReportDependencies {
  readonly metrics: Metrics
  readonly log: Log
  readonly conditions: Conditions
  readonly refusals: ThrottledLog
  readonly accessLog: AccessLog
  readonly history: History
  readonly recorder: Recorder<Request>
  readonly clients: Clients
  readonly tracing: Tracing | undefined
}
