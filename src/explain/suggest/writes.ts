/** The writes that need a route. */
import { memoize } from '../../base/memoize.ts'
import { READS } from '../../config/config.ts'
import { readPath } from '../../http/target.ts'

export interface UnroutedWrite {
  readonly method: string
  /**
   * As received, without the query. At most 300 characters, and one example for each path shape.
   */
  readonly path: string
  readonly isUpgrade: boolean
}

export const MAX_CACHED_WRITES = 1000

/** True for an upgrade, and for a GET that specifies another method in a header. */
export function hasUnknownMethod({ method, isUpgrade }: UnroutedWrite): boolean {
  return isUpgrade || READS.has(method)
}

/**
 * Whether a segment of a client's path may be copied into a pattern. A plain segment has no special
 * meaning there or in YAML.
 */
export function isPlain(segment: string): boolean {
  return /^[\w.~@:-]*[\w~-]$/.test(segment) && !segment.startsWith(':')
}

export const splitPath = memoize(MAX_CACHED_WRITES, (target): readonly string[] => {
  const path = readPath(target)
  return 'detail' in path ? splitPattern(target) : path.segments
})

/** The segments of a route's path, without a final `**`. */
export function splitPattern(path: string): string[] {
  return path.split('/').filter((text) => text !== '' && text !== '**')
}
