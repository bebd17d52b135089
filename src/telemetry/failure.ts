import { readFile } from 'node:fs/promises'
import { SourceMap, type SourceMapPayload } from 'node:module'
import { monotonicClock, within } from '../base/clock.ts'
import type { Log } from '../base/log.ts'

/** Logs an error that nobody foresaw. */
export function logFailure(log: Log, event: string, error: unknown, message: string): void {
  void originOf(error).then((at) => log.error({ event, err: error, at }, message))
}

/** The disk may hang, and the error must be known all the same. */
const FIND_WITHIN_MS = 500

/**
 * Names the line of the sources where an error arose, such as `src/fence/fence.ts:212`. The program is built into a
 * few files, whose own lines tell nobody anything.
 */
export async function originOf(error: unknown): Promise<string | undefined> {
  let found: string | undefined
  const search = find(error).then(
    (place) => void (found = place),
    // The program was upgraded, or its disk fails.
    () => undefined,
  )
  await within(monotonicClock, FIND_WITHIN_MS, search)
  return found
}

/** What was found, by place in the program. To read a map takes long, and clients may cause an error again and again. */
const origins = new Map<string, Promise<string | undefined>>()

async function find(error: unknown): Promise<string | undefined> {
  const stack = error instanceof Error ? (error.stack ?? '') : ''
  for (const [place, file = '', line, column] of stack.matchAll(/(file:\S+\.js):(\d+):(\d+)/g)) {
    let origin = origins.get(place)
    if (origin === undefined) {
      origin = look(file, Number(line), Number(column))
      origins.set(place, origin)
    }
    const found = await origin
    if (found !== undefined) return found
  }
  return undefined
}

async function look(file: string, line: number, column: number): Promise<string | undefined> {
  const map = JSON.parse(await readFile(new URL(`${file}.map`), 'utf8')) as SourceMapPayload
  const origin = new SourceMap(map).findOrigin(line, column)
  const [source] = ('fileName' in origin && /\bsrc\/.*/.exec(origin.fileName)) || []
  return source === undefined || !('lineNumber' in origin)
    ? undefined
    : `${source}:${origin.lineNumber}`
}
