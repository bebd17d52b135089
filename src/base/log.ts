import pino, { type DestinationStream, type Logger } from 'pino'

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
      timestamp: times(),
      formatters: { level: (label) => ({ level: label }) },
      serializers: { err: describe },
    },
    destination,
  )
}

/**
 * Like pino's `isoTime`, but cached for each millisecond. Formatting the time is a quarter of the
 * cost of a line, and a burst of takeovers logs many lines per millisecond.
 */
function times(): () => string {
  let last = NaN
  let text = ''
  return () => {
    const now = Date.now()
    if (now !== last) text = `,"time":"${new Date(now).toISOString()}"`
    last = now
    return text
  }
}

/** How long an exiting process waits for its last lines to be written. */
const FLUSH_WITHIN_MS = 1_000

/** Lines are buffered up to this many characters, or for `BUFFER_MS`. */
const BUFFER_SIZE = 16_384
const BUFFER_MS = 100

/** How many bytes are kept in memory while nobody reads stdout. */
const MAX_UNREAD = 16 * 1024 * 1024

/**
 * A log on stdout that does not block the event loop. It buffers about 16 KiB for at most 100 ms,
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
    minLength: 1,
    maxWrite: 65_536,
    maxLength: MAX_UNREAD,
  })
  destination.on('error', () => undefined)
  // pino calls `flushSync` at exit. If nobody reads stdout, that call would retry forever.
  destination.flushSync = () => undefined
  // The destination could buffer the lines itself, but it measures its whole buffer for each line,
  // which adds about 4 % to a takeover's CPU time. Its timer also writes while the proxy is idle.
  let buffer = ''
  let passing: NodeJS.Timeout | undefined
  const pass = () => {
    clearTimeout(passing)
    passing = undefined
    if (buffer !== '') destination.write(buffer)
    buffer = ''
  }
  const lines: DestinationStream = {
    write(line) {
      buffer += line
      if (buffer.length >= BUFFER_SIZE) pass()
      else passing ??= setTimeout(pass, BUFFER_MS)
    },
  }
  const flush = () =>
    new Promise<void>((resolve) => {
      pass()
      const timer = setTimeout(resolve, FLUSH_WITHIN_MS)
      destination.flush(() => {
        clearTimeout(timer)
        resolve()
      })
    })
  return { log: createLog(level, lines), flush }
}

/** An error as the log shows it: its message and its code, without the stack. */
function describe(error: unknown): unknown {
  if (!(error instanceof Error)) return error
  const code = 'code' in error ? error.code : undefined
  return { type: error.name, message: error.message, code }
}
