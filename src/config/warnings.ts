/** Settings that are valid, but probably not what the user meant. */
import type { Config } from './config.ts'
import { formatDuration } from './duration.ts'
import { longestWaitMs } from './settle.ts'

/** Printed by `check`, and logged at each start and reload. */
export function configWarnings(config: Config): string[] {
  return [...shortTakeoverTimeout(config)]
}

function shortTakeoverTimeout(config: Config): string[] {
  const { takeoverTimeoutMs } = config.fence
  const waitMs = longestWaitMs(config)
  if (takeoverTimeoutMs > waitMs) return []
  return [
    `fence.takeoverTimeout is ${formatDuration(takeoverTimeoutMs)}, but a new owner may have to wait ${formatDuration(waitMs)} for an older write. It then gets a 503 and has to try again. Remove the setting, or choose a longer time.`,
  ]
}
