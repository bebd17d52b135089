import pino, { type DestinationStream, type Logger } from 'pino'
import { monotonicClock, within } from './clock.ts'

/**
 * The log: JSON lines on stdout, each with an `event`. Callers list every property that they log.
 * They never pass whole requests, headers or bodies, so there is nothing to redact.
 */
export type Log = Logger

export function createLog(level: string, destination: DestinationStream): Log {
  return pino(
    {
      level,
      base: null,
      timestamp: pino.stdTimeFunctions.isoTime,
      formatters: { level: (label) => ({ level: label }) },
      serializers: { err: describe },
    },
    destination,
  )
}

/** How long an exiting process waits for its last lines to be written. */
const FLUSH_WITHIN_MS = 1_000

/** Lines are buffered up to this many bytes, or for `BUFFER_MS`. */
const BUFFER_SIZE = 4_096
const BUFFER_MS = 100

/** How many bytes are kept in memory while nobody reads stdout. */
const MAX_UNREAD = 16 * 1024 * 1024

/**
 * A log on stdout that does not block the event loop. It buffers about 4 KiB for at most 100 ms,
 * because a system call for each line would cost more than refusing a request. Await `flush` before
 * the process exits. It takes at most a second, even if stdout is blocked.
 *
 * If the log cannot be written (its reader is gone or hangs, or the disk is full), lines are
 * dropped and the proxy keeps running.
 */
export function stdoutLog(level: string): { log: Log; flush: () => Promise<void> } {
  // Accessing `process.stdout` makes Node open it, which puts a pipe into non-blocking mode. If
  // nobody read a blocking pipe, a write would hold its thread forever and keep the process from
  // exiting.
  const dest = process.stdout.fd
  const destination = pino.destination({
    dest,
    sync: false,
    minLength: BUFFER_SIZE,
    periodicFlush: BUFFER_MS,
    maxWrite: 65_536,
    maxLength: MAX_UNREAD,
  })
  destination.on('error', () => undefined)
  // pino calls `flushSync` at exit. If nobody reads stdout, that call would retry forever.
  destination.flushSync = () => undefined
  const flushOnce = () => new Promise<void>((resolve) => destination.flush(() => resolve()))
  const flush = async () => {
    // The first flush may only wait for a write that has already begun.
    await within(monotonicClock, FLUSH_WITHIN_MS, flushOnce().then(flushOnce))
  }
  return { log: createLog(level, destination), flush }
}

/** An error as the log shows it: its message and its code, without the stack. */
function describe(error: unknown): unknown {
  if (!(error instanceof Error)) return error
  const code = 'code' in error ? error.code : undefined
  return { type: error.name, message: error.message, code }
}
