/** Says what a newer owner waits for at the barrier. It decides nothing. */
import { adviseOnCause } from '../../model/settle-advice.ts'
import type { SettleCause } from '../../model/settle-cause.ts'
import type { Barrier } from './barrier.ts'
import type { Write } from './write.ts'

/** `ms` is how much longer the wait lasts. For an open write, that holds if the upstream stays silent. */
export type Blockage =
  /** An older write has not ended. */
  | { readonly is: 'open'; readonly ms: number; readonly isOverdue: boolean }
  /** Every older write has ended, but may still take effect. Another session's cause is not known. */
  | { readonly is: 'settling'; readonly ms: number; readonly cause: SettleCause | undefined }

/**
 * Undefined if this replica knows of no older write. `elsewhereMs` is how long the writes of sessions
 * that are gone still settle in the scope.
 */
export function blockageOf(
  barrier: Barrier,
  { scope, token }: Pick<Write, 'scope' | 'token'>,
  elsewhereMs: number,
  now: number,
): Blockage | undefined {
  const { writes, settling } = barrier.state(scope)
  const isOlder = (other: Pick<Write, 'token'>) => other.token < token
  const open = writes.filter(isOlder).map(({ exchange, request }): Blockage => {
    const ms = (exchange?.endsBy ?? now) - now + (request?.settle.afterEndMs ?? 0)
    return { is: 'open', ms, isOverdue: exchange?.isOverdue === true }
  })
  const ended = settling
    .filter(isOlder)
    .map(({ until, cause }): Blockage => ({ is: 'settling', ms: until - now, cause }))
  if (elsewhereMs > 0) ended.push({ is: 'settling', ms: elsewhereMs, cause: undefined })
  return longestBlockage([...open, ...ended])
}

/**
 * The blockage that may last longest. A write that is open and not overdue usually ends at once, so
 * it counts only if nothing else blocks.
 */
export function longestBlockage(all: readonly (Blockage | undefined)[]): Blockage | undefined {
  const rank = (one: Blockage) => (one.is === 'open' && !one.isOverdue ? -Infinity : one.ms)
  return all.filter((one) => one !== undefined).sort((a, b) => rank(b) - rank(a) || b.ms - a.ms)[0]
}

/** Tells a waiting client why it waits, and which setting ends that wait, if one does. */
export function describeBlockage(blockage: Blockage | undefined): string {
  if (blockage === undefined) return ELSEWHERE
  const seconds = Math.ceil(blockage.ms / 1000)
  if (blockage.is === 'open') {
    return blockage.isOverdue
      ? `An older write of this scope has outlasted upstream.responseTimeout. The proxy waits until the API has finished it, for at most another ${seconds} s.`
      : 'An older write of this scope has not ended yet.'
  }
  const fact = `An older write of this scope may still take effect, for about ${seconds} s`
  return `${fact}${describeCause(blockage.cause)}`
}

const ELSEWHERE =
  'An older write of this scope is in flight or settling at another replica. "fencing-proxy show" with the scope says why, and which setting ends that wait.'

function describeCause(cause: SettleCause | undefined): string {
  switch (cause?.is) {
    case undefined:
      return ', because another replica or an earlier run of the proxy has forwarded it.'
    case 'unknown':
      return ', because its outcome is unknown.'
    case 'overdue':
      return ', because it had outlasted upstream.responseTimeout when the proxy closed its connection.'
    case 'grpc':
      return `, because the API responded with gRPC status ${cause.status}. Its work can go on after that status.`
    case 'status': {
      const fact = `, because the API responded ${cause.status}.`
      const advice = adviseOnCause(cause)
      if (advice !== undefined) return `${fact} The operator can ${advice}.`
      if (cause.status >= 400) return `${fact} Its work can go on after that status.`
      return `${fact} The setting settle says how long it works after that.`
    }
  }
}
