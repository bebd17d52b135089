import { stdoutLog, type Log } from '../base/log.ts'
import type { Host } from './host.ts'

/** Opens the log on standard output. It is flushed when the process exits. */
export function openLog(host: Host, level: string): Log {
  const { log, flush } = stdoutLog(level)
  host.hooks.flushLog = flush
  return log
}
