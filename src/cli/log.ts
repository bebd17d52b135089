import { stdoutLog, type Log, type Rewrite } from '../base/log.ts'
import type { Host } from './host.ts'

/** Opens the log on standard output. It is flushed when the process exits. */
export function openLog(host: Host, level: string, rewrite?: Rewrite): Log {
  const { log, flush } = stdoutLog(level, rewrite)
  host.hooks.flushLog = flush
  return log
}
