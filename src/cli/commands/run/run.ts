/** Runs a command under leases. This file holds the order: own, listen, start; then stop, end, release. */
import { formatDuration } from '../../../base/duration.ts'
import { asError } from '../../../base/errors.ts'
import type { Host } from '../../host.ts'
import { STOP_SIGNALS, startChild, startWatchdog, type Watchdog } from './child.ts'
import { environmentOf } from './environment.ts'
import { EXIT, RunError, exitCodeOf } from './exit.ts'
import { Forwarder } from './forwarder.ts'
import { listen } from './listener.ts'
import { describe, own, type Ownership } from './ownership.ts'
import { readSettings, type RunFlags, type RunSettings } from './settings.ts'

/** The shell's `${url}` and curl's `%{url}` are not ours. */
const URL_PLACEHOLDER = /(?<![$%])\{url\}/g

interface Run {
  readonly command: readonly string[]
  readonly settings: RunSettings
  readonly watchdog: Watchdog
  /** Aborted by a stop signal. It counts only until the command starts. */
  readonly interrupted: AbortSignal
  readonly say: (message: string) => void
}

/** Resolves to the exit code. */
export async function run(
  host: Host,
  command: readonly string[],
  flags: RunFlags,
): Promise<number> {
  // Messages quote the proxy's responses, which must not control the terminal.
  const say = (message: string) => host.say(message.replace(/\p{Cc}+/gu, ' '))
  // A closed pipe must not end the run. Also, Node makes a pipe non-blocking when it first opens the stream,
  // and that must not happen under the running command.
  process.stderr.on('error', () => undefined)
  let watchdog: Watchdog | undefined
  try {
    const settings = await readSettings(flags, process.env)
    const interrupted = takeSignals(host)
    watchdog = await startWatchdog(settings.graceMs)
    return await runAsOwner({ command, settings, watchdog, interrupted, say })
  } catch (error) {
    if (!(error instanceof RunError)) throw error
    say(error.message)
    return error.exitCode
  } finally {
    await watchdog?.close()
  }
}

function takeSignals({ hooks, stopSignal }: Host): AbortSignal {
  const interrupted = new AbortController()
  const interrupt = (signal: NodeJS.Signals) => {
    interrupted.abort(new RunError(exitCodeOf(signal), `${signal}: the command was not started`))
  }
  hooks.ownsSignals = true
  void stopSignal.then(interrupt)
  for (const signal of STOP_SIGNALS) process.on(signal, interrupt)
  return interrupted.signal
}

async function runAsOwner(run: Run): Promise<number> {
  const { settings, interrupted, say } = run
  const ownership = await own(settings, interrupted, say)
  try {
    return await supervise(run, ownership)
  } finally {
    await ownership.release().catch((error: unknown) => {
      say(`the lease was not released, and will expire. ${describe(asError(error))}`)
    })
  }
}

/** Resolves when all processes of the command have ended. */
async function supervise(
  { command, settings, watchdog, interrupted, say }: Run,
  ownership: Ownership,
): Promise<number> {
  const forwarder = new Forwarder(settings, ownership, say)
  const local = await listen(forwarder, settings)
  interrupted.throwIfAborted()
  if (ownership.signal.aborted) throw lossOf(ownership)
  const args = command.map((argument) => argument.replace(URL_PLACEHOLDER, local.origin))
  const failure = firstFailure(settings, ownership, forwarder)
  const child = await startChild(
    args,
    environmentOf(process.env, local, ownership, settings),
    watchdog,
  )

  // After a pause, the command's exit can be noticed before the lease's timer runs.
  const exit = child.exitCode.then((code) =>
    ownership.signal.aborted ? lossOf(ownership) : (forwarder.outage ?? code),
  )
  const result = await Promise.race([failure, exit])
  forwarder.stop()
  // The signals go first, because a full pipe blocks the message.
  const ended = child.processes.end(settings.graceMs)
  if (result instanceof RunError) say(result.message)
  if (await ended) await child.exitCode
  else say('a process of the command could not be killed; its requests are no longer forwarded')
  return result instanceof RunError ? result.exitCode : result
}

/** Resolves with the first reason to end the command. */
function firstFailure(
  { maxTimeMs }: RunSettings,
  ownership: Ownership,
  forwarder: Forwarder,
): Promise<RunError> {
  return new Promise((resolve) => {
    ownership.signal.addEventListener('abort', () => resolve(lossOf(ownership)))
    forwarder.once('overtaken', resolve)
    if (maxTimeMs === undefined) return
    const message = `the command has run for longer than --max-time ${formatDuration(maxTimeMs)}`
    setTimeout(() => resolve(new RunError(EXIT.maxTime, message)), maxTimeMs)
  })
}

function lossOf({ signal }: Ownership): RunError {
  return new RunError(EXIT.lost, describe(asError(signal.reason)))
}
