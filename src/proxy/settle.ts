/** Decides whether the upstream may still be working on a write whose exchange is over. Pure. */
import type { Outcome } from '../base/outcome.ts'
import type { Config } from '../config/config.ts'
import { settleRuleOf, type SettleRule } from '../config/settle.ts'
import type { Covered } from '../routing/route.ts'

/** A MOVE or COPY between two routes settles as long as either would. */
export function settleRuleFor(config: Config, { route, destination }: Covered): SettleRule {
  const rule = settleRuleOf(config, route.config)
  if (destination === undefined) return rule
  const other = settleRuleOf(config, destination.route.config)
  return {
    ...rule,
    statuses: [...rule.statuses, ...other.statuses],
    afterEndMs: Math.max(rule.afterEndMs, other.afterEndMs),
    afterSendMs: Math.max(rule.afterSendMs, other.afterSendMs),
  }
}

/**
 * How long from now newer owners have to wait; 0 if the write has ended.
 *
 * @param sinceSentMs the time since the last bytes of the request were sent
 */
export function settleMsAfter(outcome: Outcome, rule: SettleRule, sinceSentMs: number): number {
  if (outcome.kind === 'unsent') return 0
  if (outcome.kind === 'responded' && outcome.early !== true) {
    if (!rule.statuses.includes(outcome.status)) return 0
    // The upstream has queued the work. `responseTimeout` says nothing about that queue.
    if (outcome.status < 400) return rule.afterEndMs
  }
  return Math.max(rule.afterEndMs, rule.afterSendMs - sinceSentMs)
}
