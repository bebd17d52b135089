import pino, { type DestinationStream, type Logger } from 'pino'

/**
 * The log: JSON lines on stdout, each with an `event`. Callers name every field that they log. They
 * never pass whole requests, headers or bodies, so there is nothing to redact.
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
 * The time as pino's `isoTime` has it. It is written out once for each millisecond, because that takes a
 * quarter of the time for a whole line, and a storm of takeovers has many lines in each.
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

/** How long the process waits at its end until its last lines are written. */
const FLUSH_WITHIN_MS = 1_000

/** Lines are gathered until there are this many characters, or for `PASS_WITHIN_MS`. */
const PIECE = 16_384
const PASS_WITHIN_MS = 100

/** How many bytes are kept in memory while nobody reads stdout. */
const MAX_UNREAD = 16 * 1024 * 1024

/**
 * A log on stdout that does not block the event loop. It writes in pieces of about 16 KiB, and each
 * line within a tenth of a second, because one write for each line would cost more than a refusal.
 * Wait for `flush` before the process exits. It takes a second at most, even if nobody reads.
 *
 * If the log cannot be written (its reader is gone or hangs, or the disk is full), lines are lost.
 * The fence goes on.
 */
export function stdoutLog(level: string): { log: Log; flush: () => Promise<void> } {
  // Reading `process.stdout` makes Node open it, and a pipe then no longer blocks. If nobody read a
  // blocking pipe, a write would hold its thread for ever and keep the process from exiting.
  const dest = process.stdout.fd
  const destination = pino.destination({
    dest,
    sync: false,
    minLength: 1,
    maxWrite: 65_536,
    maxLength: MAX_UNREAD,
  })
  destination.on('error', () => undefined)
  // pino calls this at the exit. If nobody reads, it would try for ever.
  destination.flushSync = () => undefined
  // Lines are gathered here. The destination could do it, but recounts all its content for each
  // line.
  let piece = ''
  let passing: NodeJS.Timeout | undefined
  const pass = () => {
    clearTimeout(passing)
    passing = undefined
    if (piece !== '') destination.write(piece)
    piece = ''
  }
  const lines: DestinationStream = {
    write(line) {
      piece += line
      if (piece.length >= PIECE) pass()
      else passing ??= setTimeout(pass, PASS_WITHIN_MS)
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
