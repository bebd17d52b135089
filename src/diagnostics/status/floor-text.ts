/** The words for writes that the floor of a prune refuses. */
import { MAX_FLOOR_REFUSALS } from '../records/below-floor.ts'
import type { Advice } from '../diagnosis/advice.ts'
import type { BelowFloor } from '../findings/finding.ts'
import { counted, readable, zonedTime } from '../words.ts'
import type { Described } from './wording.ts'

const LOCK_AGAIN: Advice = {
  what: 'Find the senders. Stop those that are former owners, and let the others lock again.',
  why: 'A new lock gives a higher token. The finding ends for a scope when it has a mark, or 26 hours after its last refusal.',
  command: 'fencing-proxy history --event stale_write',
}

const NEW_GENERATION: Advice = {
  what: 'If new tokens are stale too, make all workers send a higher generation, such as 1.N instead of N.',
  why: 'In that case the source counts below the floor, and nothing lowers the floor, not even reset. If token.max is set, raise it first.',
}

export function belowFloor(finding: BelowFloor, now: number): Described {
  const { severity, count, scope, token, at } = finding
  const scopes = `${count >= MAX_FLOOR_REFUSALS ? 'at least ' : ''}${counted(count, 'scope')}`
  const last = `${readable(token)} in ${readable(scope)}, at ${zonedTime(Date.parse(at), now)}`
  const cause =
    severity === 'action'
      ? 'The prune may have locked rightful owners out.'
      : 'That is expected if a former owner has come back.'
  return {
    title: `A prune has made the tokens in ${scopes} stale.`,
    text: `Since the prune, a scope without a mark needs a token above the issue floor. The last that was too low is ${last}. ${cause}`,
    advice: severity === 'action' ? [LOCK_AGAIN, NEW_GENERATION] : [LOCK_AGAIN],
  }
}
