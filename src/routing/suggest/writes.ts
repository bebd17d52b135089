/** The writes that need a route. */
import { memoize } from '../../base/memoize.ts'
import { READS } from '../../config/config.ts'
import { readPath } from '../../http/target.ts'

export interface UnroutedWrite {
  readonly method: string
  /** As received, without the query. At most 300 characters, and one example for each path shape. */
  readonly path: string
  readonly isUpgrade: boolean
}

export interface Unroutable {
  readonly write: UnroutedWrite
  readonly detail: string
}

export interface Write extends UnroutedWrite {
  readonly original: UnroutedWrite
  readonly segments: readonly string[]
}

export const MAX_CACHED_WRITES = 1000

/** An upgrade, or a GET that names another method in a header. */
export function hasUnknownMethod({ method, isUpgrade }: UnroutedWrite): boolean {
  return isUpgrade || READS.has(method)
}

export function listMethods(writes: readonly UnroutedWrite[]): string[] {
  const known = writes.filter((write) => !hasUnknownMethod(write))
  return [...new Set(known.map(({ method }) => method))].sort()
}

export const splitPath = memoize(MAX_CACHED_WRITES, (target): readonly string[] => {
  const path = readPath(target)
  return 'detail' in path ? target.split('/').filter((text) => text !== '') : path.segments
})
