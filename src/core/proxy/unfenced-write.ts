import { NO_ROUTE, versionOf, type Naming } from '../../model/scope-naming.ts'
import { combineSettleRules, type SettleRule } from '../../model/settle.ts'
import { settleRuleOf } from '../../config/settle.ts'
import type { OpenWrite } from '../fence/open-writes.ts'
import type { Plan } from './plan.ts'
import type { Request } from './request.ts'
import type { ProxySettings } from './settings.ts'
import type { Exchange } from './upstream/exchange.ts'

/**
 * An open write that skips the barrier. Nothing waits for it, unless its route begins to enforce. It
 * settles by the same rule as a fenced write.
 */
export class UnfencedWrite implements OpenWrite {
  index = 0
  settle: SettleRule
  readonly #request: Request
  readonly #route: string
  readonly #exchange: Exchange
  readonly #naming: Naming
  readonly #currentSettings: () => ProxySettings

  constructor(
    request: Request,
    route: string,
    exchange: Exchange,
    { config, announced }: ProxySettings,
    currentSettings: () => ProxySettings,
  ) {
    this.settle = request.rules?.settle ?? settleRuleOf(config)
    this.#request = request
    this.#route = route
    this.#exchange = exchange
    this.#naming = announced
    this.#currentSettings = currentSettings
  }

  get routes(): readonly string[] {
    // A MOVE or COPY may write under any other route too.
    const hasDestination = this.#request.headers.all('destination').length > 0
    return [hasDestination ? NO_ROUTE : versionOf(this.#naming, this.#route)]
  }

  get isNowEnforced(): boolean {
    const { kind } = this.#currentPlan
    return kind === 'fence' || kind === 'refuse'
  }

  extendSettle(): void {
    const current = this.#currentPlan.rules?.settle ?? settleRuleOf(this.#currentSettings().config)
    this.settle = combineSettleRules(this.settle, current)
  }

  /** A write that needs nothing more from its client only gets a limit, and may finish. */
  abort(): void {
    if (this.#exchange.limitIfWhole?.() !== true) this.#exchange.abort()
  }

  get #currentPlan(): Plan {
    return this.#currentSettings().planner.plan(this.#request)
  }
}
