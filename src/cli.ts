/** The entry point. Handles signals and exit codes; `src/cli/program.ts` defines the commands. */
import { constants } from 'node:os'
import { isatty } from 'node:tty'
import { messageOf } from './base/errors.ts'
import type { Hooks, Host } from './cli/host.ts'
import { originOf } from './telemetry/failure.ts'
import { startStoreThread } from './stores/sqlite/thread.ts'

const EXIT_CODES = {
  clean: 0,
  /** A failure while starting or running: a busy port, a locked store, writes left in flight. */
  failed: 1,
  /** The command line or the configuration is wrong. */
  usage: 2,
}

const args = process.argv.slice(2)
const serves = args[0] === 'serve'
// A proxy ignores SIGHUP until it reads its configuration.
const hooks: Hooks = serves ? { reload: () => undefined } : {}
let exiting = false

/**
 * Whether standard input was a terminal at the start. If that terminal has closed since, SIGHUP
 * asks for a stop instead of a reload.
 */
const hasTerminal = isatty(0)

/**
 * A signal that repeats within this time counts once. npm forwards the signals that it receives, so
 * Ctrl-C in its terminal arrives twice.
 */
const ECHO_MS = 500

/** Resolves with the first signal that asks for a stop. A second one ends the process at once. */
const stopSignal = new Promise<NodeJS.Signals>((resolve) => {
  let first: { readonly signal: NodeJS.Signals; readonly at: number } | undefined
  const onSignal = (signal: NodeJS.Signals) => {
    if (hooks.ownsSignals) return
    if (signal === 'SIGHUP' && hooks.reload !== undefined && hasTerminal === isatty(0)) {
      hooks.reload()
      return
    }
    const isEcho = signal === first?.signal && performance.now() - first.at < ECHO_MS
    // A terminal that closes may send SIGHUP twice: once itself, and once through its shell.
    if (first !== undefined && !isEcho && signal !== 'SIGHUP') {
      void exit(EXIT_CODES.failed, `${signal} again: stopped at once, without waiting for writes`)
    }
    first ??= { signal, at: performance.now() }
    resolve(signal)
  }
  for (const signal of ['SIGTERM', 'SIGINT', 'SIGHUP'] as const) process.on(signal, onSignal)
})
// Without a listener, SIGUSR1 makes Node open a port for debuggers, and SIGUSR2 ends the process.
for (const signal of ['SIGUSR1', 'SIGUSR2'] as const) process.on(signal, () => undefined)

function say(message: string): void {
  process.stderr.write(`fencing-proxy: ${message}\n`)
}

/**
 * Prints `message`, writes the rest of the log, and ends the process. That may take a second. After
 * a failure, the proxy admits no writes during that time, because the fence can no longer be
 * trusted.
 */
async function exit(code: number, message?: string | Promise<string>): Promise<void> {
  // Only the first call counts, so errors during the exit are ignored.
  if (exiting) return
  exiting = true
  try {
    if (code !== EXIT_CODES.clean) hooks.halt?.()
    if (message !== undefined) say(await message)
    await hooks.flushLog?.()
  } finally {
    process.exit(code)
  }
}

// The reader may close the pipe early, as in `fencing-proxy --help | head`.
process.stdout.on('error', (error: NodeJS.ErrnoException) => {
  void exit(error.code === 'EPIPE' ? EXIT_CODES.clean : EXIT_CODES.failed)
})

process.on('uncaughtException', (error: unknown) => {
  const message = messageOf(error).replace(/\s*\n\s*/g, ' ')
  const describe = async () => {
    const at = await originOf(error)
    return `stopped by an unexpected error: ${message}${at === undefined ? '' : ` (${at})`}`
  }
  void exit(EXIT_CODES.failed, describe())
})

const host: Host = {
  stopSignal,
  exitOnSignal: () => void stopSignal.then((signal) => exit(128 + constants.signals[signal])),
  hooks,
  say,
  fail(status, message) {
    if (message !== undefined) say(message)
    process.exitCode = EXIT_CODES[status]
  },
  exit: (status, message) =>
    exit(typeof status === 'number' ? status : EXIT_CODES[status], message),
}

if (serves) startStoreThread()
// The program takes a while to load, so it is imported after the signal handlers are installed.
void import('./cli/program.ts').then(async ({ runProgram }) => {
  if (!(await runProgram(host, args))) process.exitCode = EXIT_CODES.usage
})
