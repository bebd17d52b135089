import { readFile } from 'node:fs/promises'
import { SourceMap, type SourceMapPayload } from 'node:module'
import { monotonicClock, resultWithin } from '../base/clock.ts'
import type { Log } from '../base/log.ts'
import { PACKAGE } from '../base/paths.ts'

type FailureEvent = 'request_failed' | 'lease_failed' | 'admin_failed'

/** Logs an unexpected error with its source location. */
export function logFailure(log: Log, event: FailureEvent, error: unknown, message: string): void {
  void originOf(error).then((at) => log.error({ event, err: error, at }, message))
}

/**
 * Limits the search for the source location, because the error must be logged even if the disk
 * hangs.
 */
const FIND_WITHIN_MS = 500

/**
 * The source location of an error, such as `src/core/fence/fence.ts:212`. Uses source maps, because
 * line numbers in the bundle mean nothing to a reader.
 */
export function originOf(error: unknown): Promise<string | undefined> {
  // Reading a source map can fail after an upgrade of the program, or on a failing disk.
  const search = find(error).catch(() => undefined)
  return resultWithin(monotonicClock, FIND_WITHIN_MS, search, undefined)
}

/**
 * Cached by bundle position. Reading a source map is slow, and clients may trigger an error
 * repeatedly.
 */
const origins = new Map<string, Promise<string | undefined>>()

/** A file's URL, or a bundle's path below the package, with a line and a column. */
const POSITION = /((?:file:|\bdist\/)\S+\.js):(\d+):(\d+)/g

async function find(error: unknown): Promise<string | undefined> {
  const stack = error instanceof Error ? (error.stack ?? '') : ''
  for (const [place, file = '', line, column] of stack.matchAll(POSITION)) {
    let origin = origins.get(place)
    if (origin === undefined) {
      origin = readOrigin(file, Number(line), Number(column))
      origins.set(place, origin)
    }
    const found = await origin
    if (found !== undefined) return found
  }
  return undefined
}

async function readOrigin(file: string, line: number, column: number): Promise<string | undefined> {
  const map = JSON.parse(
    await readFile(new URL(`${file}.map`, PACKAGE), 'utf8'),
  ) as SourceMapPayload
  const origin = new SourceMap(map).findOrigin(line, column)
  const [source] = ('fileName' in origin && /\bsrc\/.*/.exec(origin.fileName)) || []
  return source === undefined || !('lineNumber' in origin)
    ? undefined
    : `${source}:${origin.lineNumber}`
}
