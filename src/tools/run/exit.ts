import { constants } from 'node:os'

/** From sysexits.h, timeout(1) and the shell. */
export const EXIT = {
  usage: 2,
  unreachable: 69,
  held: 75,
  lost: 76,
  maxTime: 124,
  notExecutable: 126,
  notFound: 127,
} as const

/**
 * An exit code, or the signal with which `run` kills itself. At Ctrl-C, a shell ends its loop or
 * script only if the job died of SIGINT.
 */
export type ExitStatus = number | 'SIGINT'

export function exitCodeOf(signal: NodeJS.Signals): number {
  return 128 + constants.signals[signal]
}

/** Ends a run with a message, and an exit code that is not the command's. */
export class RunError extends Error {
  override readonly name = 'RunError'
  readonly exitCode: ExitStatus

  constructor(exitCode: ExitStatus, message: string) {
    super(message)
    this.exitCode = exitCode
  }
}

/** Ends a run while it may still be asking for a lease. */
export class Interrupted extends RunError {}
