import type { Feature } from '../features.ts'
import type { Limits } from '../settings.ts'
import type { Stage } from '../stage.ts'

export interface Case {
  /** `replicas` stands for at least two. */
  readonly needs?: readonly (Feature | 'replicas')[]
  /** They replace the random ones. */
  readonly limits?: Partial<Limits>
  readonly play: (stage: Stage) => Promise<void>
}

/** The TTL of a lease that outlasts the longest wait of a case. An expired one may be pruned, and its token is then stale. */
export const LONG_TTL_MS = 180_000
