/** Starts the command under a watchdog, and passes signals on to it. */
import { spawn, type ChildProcess } from 'node:child_process'
import { once } from 'node:events'
import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { isatty } from 'node:tty'
import { asError, codeOf, messageOf } from '../../base/errors.ts'
import { EXIT, RunError, exitCodeOf, type ExitStatus } from './exit.ts'
import { isInForeground } from './proc.ts'
import { Processes } from './processes.ts'
import type { Watchdog } from './watchdog.ts'

export const STOP_SIGNALS = ['SIGTERM', 'SIGINT', 'SIGHUP', 'SIGQUIT'] as const

export interface Child {
  readonly status: Promise<ExitStatus>
  readonly processes: Processes
}

interface ChildOptions {
  readonly env: NodeJS.ProcessEnv
  readonly watchdog: Watchdog
  /**
   * The descriptors that the command inherits, under the same numbers. A standard stream that is
   * not listed becomes /dev/null.
   */
  readonly descriptors: readonly number[]
  readonly isSingleChild: boolean
}

/** @throws RunError if the program cannot be started. */
export async function startChild(
  [program = '', ...args]: readonly string[],
  { env, watchdog, descriptors, isSingleChild }: ChildOptions,
): Promise<Child> {
  // Node can give a child its own process group only by starting a new session, which has no
  // /dev/tty for password prompts. So in a terminal's foreground, the command joins `run`'s group.
  const sharesTerminal = [0, 1, 2].some((fd) => isatty(fd)) && isInForeground()
  // The command of a nested run also belongs to the outer one.
  const runIds = `${env['FENCING_RUN_ID'] ?? ''} ${watchdog.runId}`.trim()
  try {
    const child = spawn(program, args, {
      env: { ...env, FENCING_RUN_ID: runIds },
      stdio: Array.from({ length: Math.max(2, ...descriptors) + 1 }, (_, fd) =>
        descriptors.includes(fd) ? fd : 'ignore',
      ),
      detached: !sharesTerminal,
    })
    if (child.pid === undefined) throw asError((await once(child, 'error'))[0])
    watchdog.watch(child.pid)
    const processes = new Processes(watchdog.runId, child.pid)
    passSignals(child, processes, sharesTerminal, isSingleChild)
    const status = new Promise<ExitStatus>((resolve) => {
      child.once('exit', (code, signal) => {
        if (signal === null) resolve(code ?? 1)
        else resolve(signal === 'SIGINT' ? signal : exitCodeOf(signal))
      })
    })
    return { status, processes }
  } catch (error) {
    const code = codeOf(error)
    if (code === 'ENOENT' && programExists(program, env))
      throw new RunError(EXIT.notFound, `${program}: ${NO_INTERPRETER}`)
    if (code === 'ENOENT' || program === '')
      throw new RunError(EXIT.notFound, `${program}: command not found`)
    throw new RunError(
      EXIT.notExecutable,
      `${program}: cannot be executed (${code ?? messageOf(error)})`,
    )
  }
}

const NO_INTERPRETER =
  'its interpreter was not found. If it is a script, check its #! line, which must not end with CRLF.'

/** The kernel reports ENOENT also if a script's interpreter or a binary's loader is missing. */
function programExists(program: string, { PATH }: NodeJS.ProcessEnv): boolean {
  if (program.includes('/')) return existsSync(program)
  return (PATH?.split(':') ?? []).some((folder) => existsSync(join(folder, program)))
}

function passSignals(
  child: ChildProcess,
  processes: Processes,
  sharesTerminal: boolean,
  isSingleChild: boolean,
): void {
  const pass = (...signals: NodeJS.Signals[]) => {
    if (isSingleChild) for (const signal of signals) child.kill(signal)
    else processes.signal(...signals)
  }
  for (const signal of STOP_SIGNALS) {
    process.on(signal, () => {
      // The terminal has already sent a typed signal to the command. Do not repeat it, because many
      // programs skip their cleanup at a second Ctrl-C.
      const isTyped =
        (signal === 'SIGINT' || signal === 'SIGQUIT') && sharesTerminal && isInForeground()
      if (!isTyped) pass(signal, 'SIGCONT')
    })
  }
  // Only the command itself gets these signals, because they would end a subprocess that does not
  // expect them.
  for (const signal of ['SIGUSR1', 'SIGUSR2'] as const) process.on(signal, () => child.kill(signal))
  if (sharesTerminal) return
  process.on('SIGWINCH', () => pass('SIGWINCH'))
  process.on('SIGTSTP', () => {
    // Send SIGSTOP, because the kernel discards SIGTSTP for a group whose parent is in another
    // session.
    processes.signal('SIGSTOP')
    process.kill(process.pid, 'SIGSTOP')
    processes.signal('SIGCONT')
  })
}
