/** The modes of the routes, as records and findings see them. Pure. */
import { createHash } from 'node:crypto'
import type { Config, Route } from '../../config/config.ts'

/** `unmatchedWrites` in the terms of a route. */
export function unmatchedMode({
  unmatchedWrites,
  observe,
}: Pick<Config, 'unmatchedWrites' | 'observe'>): Route['mode'] {
  if (unmatchedWrites === 'reject') return 'enforce'
  return observe?.unmatchedWrites === 'reject' ? 'observe' : 'pass'
}

/** By label, the modes of the routes that do not pass. If several have one path, `observe` wins. */
export function fencingModes({ routes }: Config): ReadonlyMap<string, Route['mode']> {
  const modes = new Map<string, Route['mode']>()
  for (const { path, mode } of routes) {
    if (mode !== 'pass' && modes.get(path) !== 'observe') modes.set(path, mode)
  }
  return modes
}

/** Equal for two replicas if they leave the same routes unenforced. 0.3.0 compares only this digest, so it must not change. */
export function digestModes(config: Config): string {
  const unenforced = config.routes
    .filter(({ mode }) => mode !== 'enforce')
    .map(({ path, methods, mode }) => [path, methods, mode])
  const text = JSON.stringify([unmatchedMode(config), unenforced])
  return createHash('sha256').update(text).digest('base64url')
}
