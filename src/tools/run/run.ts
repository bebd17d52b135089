/**
 * Runs a command under leases. This file defines the order of the steps: acquire the leases or
 * claim the scopes, listen on the local URL, and start the command. Then stop forwarding, wait
 * briefly for leftover processes, end them, close the local URL, and release the leases.
 */
import { once } from 'node:events'
import type { Socket } from 'node:net'
import { setImmediate as nextTurn, setTimeout as delay } from 'node:timers/promises'
import { formatDuration } from '../../base/duration.ts'
import { asError } from '../../base/errors.ts'
import { HIDDEN } from '../../base/text.ts'
import { STOP_SIGNALS, startChild } from './child.ts'
import { withholdKeys } from './descriptors.ts'
import { Drops } from './drops.ts'
import { commandEnvironment } from './environment.ts'
import { EXIT, Interrupted, RunError, exitCodeOf, type ExitStatus } from './exit.ts'
import { Forwarder } from './forwarder.ts'
import { Leftovers, listAddresses } from './leftovers.ts'
import { listen } from './listener.ts'
import { describeNesting } from './nesting.ts'
import { Once } from './once.ts'
import { Outcomes } from './outcomes.ts'
import { CANCEL_WITHIN_MS, describe, own, type Ownership } from './ownership.ts'
import { hasNestedUrl, hasOuterUrl, replaceUrl } from './placeholder.ts'
import { isInForeground } from './proc.ts'
import { ProcessGuard } from './process-guard.ts'
import { readSettings, type RunFlags, type RunSettings } from './settings.ts'
import { UserGuard } from './user-guard.ts'
import { startWatchdog, type Watchdog } from './watchdog.ts'

/** What a run needs from the process. */
interface Host {
  /** Resolves with the first signal that asks for a stop. */
  readonly stopSignal: Promise<NodeJS.Signals>
  /** A run sets this when it has its own signal handlers. */
  readonly hooks: { ownsSignals?: true }
  readonly say: (message: string) => void
}

interface Run {
  readonly command: readonly string[]
  readonly settings: RunSettings
  readonly watchdog: Watchdog
  readonly descriptors: readonly number[]
  /** Aborted by a stop signal. A command that has started gets the signal, and may continue. */
  readonly interrupted: AbortSignal
  readonly say: (message: string) => void
}

/**
 * Resolves to the exit code, unless the process dies of SIGINT. `inherited` comes from
 * `listInherited`.
 */
export async function run(
  host: Host,
  command: readonly string[],
  flags: RunFlags,
  inherited: readonly number[],
): Promise<number> {
  const status = await runCommand(host, command, flags, inherited)
  if (status !== 'SIGINT') return status
  process.removeAllListeners(status).kill(process.pid, status)
  // The first process of a container survives its own SIGINT, and needs an exit code.
  return exitCodeOf(status)
}

async function runCommand(
  host: Host,
  command: readonly string[],
  flags: RunFlags,
  inherited: readonly number[],
): Promise<ExitStatus> {
  // Messages quote the proxy's responses, which must not control the terminal.
  const say = (message: string) => host.say(message.replace(HIDDEN, ' '))
  // A closed pipe must not end the run. This also opens the stream early: Node then makes a pipe
  // non-blocking, which must not happen while the command runs.
  process.stderr.on('error', () => undefined)
  let watchdog: Watchdog | undefined
  try {
    const settings = await readSettings(flags, process.env)
    const descriptors = withholdKeys(inherited, flags, settings)
    const interrupted = takeSignals(host)
    watchdog = await startWatchdog(settings.graceMs)
    return await runAsOwner({ command, settings, watchdog, descriptors, interrupted, say })
  } catch (error) {
    if (!(error instanceof RunError)) throw error
    // An error exits with 0 only because of --conflict-exit-code or --once-within. Print nothing
    // then, because cron would mail the message.
    if (error.exitCode !== 0) say(error.message)
    if (error instanceof Interrupted) {
      // The client cancels its pending request in the background, in case the lease was just
      // granted. Wait for that, because nothing else keeps the process alive.
      await watchdog?.close()
      await Promise.race([
        once(process, 'beforeExit'),
        delay(CANCEL_WITHIN_MS, undefined, { ref: false }),
      ])
    }
    return error.exitCode
  } finally {
    await watchdog?.close()
  }
}

function takeSignals({ hooks, stopSignal }: Host): AbortSignal {
  const interrupted = new AbortController()
  const interrupt = (signal: NodeJS.Signals) => {
    const isTyped = signal === 'SIGINT' && isInForeground()
    interrupted.abort(
      new Interrupted(
        isTyped ? signal : exitCodeOf(signal),
        `${signal}: the command was not started`,
      ),
    )
  }
  hooks.ownsSignals = true
  void stopSignal.then(interrupt)
  for (const signal of STOP_SIGNALS) process.on(signal, interrupt)
  return interrupted.signal
}

async function runAsOwner(run: Run): Promise<ExitStatus> {
  const { settings, interrupted, say } = run
  const warning = await describeNesting(process.env, settings)
  if (warning !== undefined) say(warning)
  const ownership = await (settings.onceWithinMs === undefined
    ? own(settings, interrupted, say)
    : new Once(settings, settings.onceWithinMs).own(interrupted, say))
  const cutShort = new AbortController()
  let isDone = false
  try {
    const status = await supervise(run, ownership, cutShort)
    // A command may exit with 0 after a signal, without having finished. That may still be pending.
    await nextTurn()
    isDone = status === 0 && !interrupted.aborted
    return status
  } finally {
    const giveUp = AbortSignal.any([interrupted, cutShort.signal])
    await ownership.release(giveUp, isDone).catch((error: unknown) => {
      say(`the lease was not released, and will expire. ${describe(asError(error))}`)
    })
  }
}

/** Resolves when all processes of the command have ended. */
async function supervise(
  { command, settings, watchdog, descriptors, interrupted, say }: Run,
  ownership: Ownership,
  cutShort: AbortController,
): Promise<ExitStatus> {
  const outcomes = new Outcomes(settings, say, hasNestedUrl(command))
  const forwarder = new Forwarder(settings, ownership, outcomes)
  // A pause that loses the lease leaves connections waiting, whose processes may have ended since.
  const sayIfOwner = (message: string) => {
    if (!ownership.signal.aborted) say(message)
  }
  const drops = new Drops(forwarder, sayIfOwner)
  const guard = settings.listen ? new ProcessGuard(sayIfOwner) : new UserGuard(sayIfOwner)
  // Node itself refuses some requests, so only a command that has not connected is known to have
  // sent none.
  let hasConnected = false as boolean
  const identify = (socket: Socket) => {
    hasConnected = true
    return guard.identify(socket)
  }
  const { local, close } = await listen(forwarder, outcomes, drops, settings, identify, interrupted)
  try {
    if (guard instanceof UserGuard) guard.checkTables(local)
    // Node reports a signal after the other events of its turn, so one may still be pending.
    await nextTurn()
    interrupted.throwIfAborted()
    const args = replaceUrl(command, local)
    const env = commandEnvironment(process.env, local, ownership, settings)
    const failure = firstFailure(settings, ownership, forwarder, cutShort)
    // This must follow `firstFailure`, whose listener misses a loss that has already happened.
    if (ownership.signal.aborted) throw lossOf(ownership)
    const child = await startChild(args, {
      env,
      watchdog,
      descriptors,
      isSingleChild: settings.isSingleChild,
    })
    guard.allow(child.processes)

    const first = await Promise.race([failure, child.status])
    const hasExited = !(first instanceof RunError)
    if (hasExited) await drops.noteExit()
    const leftovers = hasExited ? new Leftovers(child.processes, drops) : undefined
    const result = hasExited ? resultOf(first, ownership, forwarder) : first
    forwarder.stop()
    await leftovers?.wait(
      listAddresses(local, settings),
      AbortSignal.any([ownership.signal, cutShort.signal]),
    )
    // Signal the processes before printing, because printing blocks if the pipe is full.
    const ended = child.processes.end(settings.graceMs)
    if (result instanceof RunError) say(result.message)
    else if (!interrupted.aborted && result !== 'SIGINT') {
      if (hasConnected) outcomes.conclude()
      else say(hasOuterUrl(command, process.env) ? NO_NESTED_REQUESTS : NO_REQUESTS)
    }
    const notice = leftovers?.describe()
    if (notice !== undefined) say(notice)
    if (await ended) await child.status
    else say('a process of the command could not be killed; its requests are no longer forwarded')
    const loss = result === 0 ? leftovers?.findLoss() : undefined
    if (loss !== undefined) throw loss
    return result instanceof RunError ? result.exitCode : result
  } finally {
    // The release can take a minute, and the next run may need the port of --listen.
    close()
  }
}

function resultOf(
  status: ExitStatus,
  ownership: Ownership,
  { outage }: Forwarder,
): ExitStatus | RunError {
  // After a pause, the command's exit can be noticed before the lease's timer runs.
  if (ownership.signal.aborted) return lossOf(ownership)
  return status === 'SIGINT' ? status : (outage ?? status)
}

const NO_REQUESTS =
  'the command sent no request to {url} or $FENCING_URL. Requests to other URLs get no token from this run.'

const NO_NESTED_REQUESTS =
  "the command sent no request to this nested run. An outer run has replaced {url} with its own URL. Use $FENCING_URL instead, as in sh -c 'curl $FENCING_URL/path'."

/**
 * Resolves with the first reason to end the command. A stale request and `--max-time` also abort
 * `cutShort`, even after the command has ended.
 */
function firstFailure(
  { maxTimeMs }: RunSettings,
  ownership: Ownership,
  forwarder: Forwarder,
  cutShort: AbortController,
): Promise<RunError> {
  return new Promise((resolve) => {
    const fail = (error: RunError) => {
      cutShort.abort()
      resolve(error)
    }
    ownership.signal.addEventListener('abort', () => resolve(lossOf(ownership)))
    forwarder.once('overtaken', fail)
    if (maxTimeMs === undefined) return
    const message = `the command has run for longer than --max-time ${formatDuration(maxTimeMs)}`
    setTimeout(() => fail(new RunError(EXIT.maxTime, message)), maxTimeMs)
  })
}

function lossOf({ signal }: Ownership): RunError {
  return new RunError(EXIT.lost, describe(asError(signal.reason)))
}
