/** With `--prune`, the workers move from one group of scopes to the next. The others rest, and get pruned. */
import { parseToken } from '../../../src/model/token.ts'
import type { Violation } from './checker.ts'
import { now, type Happening } from './history.ts'

export const PRUNE_AFTER_MS = 1_000

export const GROUPS = 7

/** A group rests for about as long as a replica stays in an idle scope, so prunes and grants race. */
const TURN_MS = 3_000

/** The same in all workers, because they share the clock. */
export function activeScopes(all: readonly [string, ...string[]]): [string, ...string[]] {
  const group = Math.floor(now() / TURN_MS) % GROUPS
  const [first = all[0], ...more] = all.filter((_, i) => i % GROUPS === group)
  return [first, ...more]
}

export interface Pruning {
  /** How often a leased scope was seen without its mark. */
  pruned: number
  /** How often it was leased again. */
  reused: number
  /** Writes that were sent afterwards, with a token from before. */
  replayed: number
  /** Such writes that were forwarded. */
  readonly violations: Violation[]
}

/** Takes the result of `byScope`. */
export function followPruning(happenings: readonly Happening[]): Pruning {
  const result: Pruning = { pruned: 0, reused: 0, replayed: 0, violations: [] }
  const lastGrants = new Map<string, { at: number; token: bigint }>()
  const prunedUpTo = new Map<string, bigint>()
  const replays = new Map<string, number>()
  for (const it of happenings) {
    if (it.kind === 'granted') {
      const token = parseToken(it.token) ?? 0n
      // A worker that was paused reports its lease late.
      if (token <= (lastGrants.get(it.scope)?.token ?? prunedUpTo.get(it.scope) ?? 0n)) continue
      if (prunedUpTo.has(it.scope) && !lastGrants.has(it.scope)) result.reused++
      lastGrants.set(it.scope, { at: it.at, token })
    } else if (it.kind === 'marks') {
      for (const [scope, { at, token }] of lastGrants) {
        if (scope in it.marks || at >= it.since) continue
        lastGrants.delete(scope)
        prunedUpTo.set(scope, token)
        result.pruned++
      }
    } else if (it.kind === 'sent' && it.stolen === undefined) {
      if ((parseToken(it.token) ?? 0n) <= (prunedUpTo.get(it.scope) ?? -1n))
        replays.set(it.write, it.at)
    } else if (it.kind === 'begun') {
      const { write, scope, token, at } = it
      const since = replays.get(write)
      if (since === undefined) continue
      const message = `${write} (token ${token}) was forwarded after its mark was pruned`
      result.violations.push({ rule: 5, message, at, since, scope, writes: [write] })
    }
  }
  return { ...result, replayed: replays.size }
}
