import { outcomeOf, type ExchangeFacts } from '../../model/outcome.ts'
import { settleMsAfter } from '../../model/settle.ts'
import type { OpenWrites } from '../fence/open-writes.ts'
import { forwarded, type ForwardedWrite } from './write-event.ts'
import type { SendOptions } from './forward.ts'
import { UNROUTED, type ForwardPlan } from './plan.ts'
import type { ProxyEvents } from './events.ts'
import { respondToRead } from './response.ts'
import type { Request } from './request.ts'
import type { ProxySettings } from './settings.ts'
import { UnfencedWrite } from './unfenced-write.ts'
import type { OverdueWrites } from './upstream/overdue.ts'

/**
 * Forwards the requests that skip the barrier: reads, and writes that the configuration lets pass.
 */
export class Unfenced {
  readonly #events: ProxyEvents
  readonly #openWrites: OpenWrites
  readonly #overdue: OverdueWrites
  readonly #currentSettings: () => ProxySettings

  constructor(
    events: ProxyEvents,
    openWrites: OpenWrites,
    overdue: OverdueWrites,
    currentSettings: () => ProxySettings,
  ) {
    this.#events = events
    this.#openWrites = openWrites
    this.#overdue = overdue
    this.#currentSettings = currentSettings
  }

  /** Forwards a request. Resolves to the final event of a write, or to undefined for a read. */
  async forward(
    request: Request,
    settings: ProxySettings,
    plan: ForwardPlan,
  ): Promise<ForwardedWrite | undefined> {
    const { path, traffic, info: write, result } = plan
    if (write === undefined) {
      const began = performance.now()
      const outcome = outcomeOf(await settings.upstream.send(request, path, plan).ended)
      this.#events.exchanged(request, settings, UNROUTED.route, began, outcome)
      respondToRead(request, outcome)
      this.#events.readEnded(request)
      return undefined
    }
    const { route } = write
    const isExempt = plan.isExempt === true
    const kind = isExempt ? 'passed' : 'observed'
    if (result !== undefined)
      this.#events.unenforced(request, settings, { kind, route, write, decision: result })
    const progress = this.#events
    const options = result === undefined ? plan : { traffic, write, result, progress, isExempt }
    const { outcome, upstreamMs } = await this.write(request, settings, route, path, options)
    return forwarded(kind, route, write, result ?? 'read', outcome, upstreamMs)
  }

  /** Forwards a write. `route` is its label. */
  async write(
    request: Request,
    settings: ProxySettings,
    route: string,
    path: string,
    options: SendOptions & Pick<ForwardPlan, 'isExempt'>,
  ): Promise<Pick<ForwardedWrite, 'outcome' | 'upstreamMs'>> {
    const began = performance.now()
    // Subscriptions and exempt writes may be meant to last, so a timeout ends them.
    const isObserved = options.traffic === 'unfenced write' && options.isExempt !== true
    const overdue = isObserved ? this.#overdue : undefined
    const exchange = settings.upstream.send(request, path, { ...options, overdue })
    const open = new UnfencedWrite(request, route, exchange, settings, this.#currentSettings)
    this.#openWrites.add(open)
    const facts = await exchange.ended
    // An exempt write is not meant to be ordered, so it does not settle.
    if (options.isExempt === true) this.#openWrites.end(open, 0)
    else if (facts.final === undefined) this.#end(open, facts)
    else {
      facts.final
        .then((final) => {
          this.#end(open, final)
          this.#events.overdueEnded(request, options.write ?? { route }, final)
        })
        .catch((error: unknown) => this.#events.failed(error))
    }
    const outcome = outcomeOf(facts)
    this.#events.exchanged(request, settings, route, began, outcome)
    return { outcome, upstreamMs: facts.upstreamMs }
  }

  #end(write: UnfencedWrite, facts: ExchangeFacts): void {
    this.#openWrites.end(write, settleMsAfter(facts, write.settle, performance.now()))
  }
}
