import { outcomeOf } from '../../base/outcome.ts'
import { forwarded, type ForwardedWrite } from './write-event.ts'
import type { SendOptions } from './forward.ts'
import { UNROUTED, type ForwardPlan, type Plan } from './plan.ts'
import type { ProxyEvents } from './events.ts'
import { respondToRead } from './response.ts'
import type { Request } from './request.ts'
import type { ProxySettings } from './settings.ts'
import type { Exchange } from './upstream/exchange.ts'

/**
 * Forwards the requests that skip the barrier: reads, and writes that the configuration lets pass.
 */
export class Unfenced {
  readonly #events: ProxyEvents
  /** The exchanges of open writes. A reload may bring settings that would fence them. */
  readonly #open = new Map<Exchange, { request: Request; timer?: NodeJS.Timeout | undefined }>()

  constructor(events: ProxyEvents) {
    this.#events = events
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
    const kind = plan.isExempt === true ? 'passed' : 'observed'
    if (result !== undefined)
      this.#events.unenforced(request, settings, { kind, route, write, decision: result })
    const options = result === undefined ? plan : { traffic, write, result, progress: this.#events }
    const { outcome, upstreamMs } = await this.write(request, settings, route, path, options)
    return forwarded(kind, route, write, result ?? 'read', outcome, upstreamMs)
  }

  /** Forwards a write. `route` is its label in the metrics. */
  async write(
    request: Request,
    settings: ProxySettings,
    route: string,
    path: string,
    options: SendOptions,
  ): Promise<Pick<ForwardedWrite, 'outcome' | 'upstreamMs'>> {
    const began = performance.now()
    const exchange = settings.upstream.send(request, path, options)
    this.#open.set(exchange, { request })
    const facts = await exchange.ended
    clearTimeout(this.#open.get(exchange)?.timer)
    this.#open.delete(exchange)
    const outcome = outcomeOf(facts)
    this.#events.exchanged(request, settings, route, began, outcome)
    return { outcome, upstreamMs: facts.upstreamMs }
  }

  /**
   * Call this after a reload. An open write that the new settings would fence has `takeoverTimeout`
   * to end. Otherwise the WebSocket of a stale owner could stay open indefinitely.
   */
  limitNewlyFenced({ config, planner }: ProxySettings): void {
    for (const [exchange, open] of this.#open) {
      if (isEnforced(planner.plan(open.request))) {
        open.timer ??= setTimeout(() => exchange.abort(), config.fence.takeoverTimeoutMs)
      } else {
        clearTimeout(open.timer)
        open.timer = undefined
      }
    }
  }
}

function isEnforced({ kind, rules }: Plan): boolean {
  return kind === 'fence' || (kind === 'refuse' && rules !== undefined)
}
