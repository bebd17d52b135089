import type { ExecFileException } from 'node:child_process'
import { exitCodeOf } from '../../src/tools/run/exit.ts'

/** The exit code for the `error` that `execFile` reports. After a signal, `error.code` is null, which must not count as 0. */
export function exitCodeIn(error: ExecFileException | null): number {
  if (error === null) return 0
  return error.signal ? exitCodeOf(error.signal) : Number(error.code)
}
