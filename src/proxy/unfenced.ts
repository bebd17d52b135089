import type { Facts, Outcome } from '../base/outcome.ts'
import type { WriteInfo } from '../base/sender.ts'
import type { SendOptions } from './forward.ts'
import { UNROUTED, type Forward, type Plan } from './plan.ts'
import type { Report } from './report.ts'
import type { Request } from './request.ts'
import type { ProxySettings } from './settings.ts'
import type { Exchange } from './upstream/exchange.ts'

/** Forwards the requests that skip the barrier: reads, and writes that the configuration lets pass. */
export class Unfenced {
  readonly #report: Report
  /** Open exchanges that the settings after a reload might fence. */
  readonly #open = new Map<Exchange, { request: Request; timer?: NodeJS.Timeout | undefined }>()

  constructor(report: Report) {
    this.#report = report
  }

  async forward(request: Request, settings: ProxySettings, plan: Forward): Promise<undefined> {
    const { path, traffic, info = UNROUTED, result } = plan
    if (result !== undefined) {
      const handling = plan.isExempt === true ? 'passed' : 'observed'
      this.#report.unfenced.letThrough(request, settings, info, result, handling)
      const outcome = await this.write(request, settings, path, { traffic, write: info, result })
      if (outcome.kind === 'responded') this.#report.count(request.req, info, result)
      return
    }
    const began = performance.now()
    const exchange = settings.upstream.send(request, path, plan)
    const facts = await (plan.info === undefined ? exchange.ended : this.#track(request, exchange))
    const outcome = this.#report.exchanged(request, settings, info.route, began, facts)
    this.#report.unfenced.readEnded(request, info.route, outcome)
  }

  /** Forwards a write. If the upstream responds, the caller has to count the request. */
  async write(
    request: Request,
    settings: ProxySettings,
    path: string,
    options: SendOptions & { readonly write: WriteInfo },
  ): Promise<Outcome> {
    const began = performance.now()
    const facts = await this.#track(request, settings.upstream.send(request, path, options))
    const outcome = this.#report.exchanged(request, settings, options.write.route, began, facts)
    if (outcome.kind !== 'responded') this.#report.unfenced.failed(request, options.write, outcome)
    return outcome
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

  async #track(request: Request, exchange: Exchange): Promise<Facts> {
    this.#open.set(exchange, { request })
    const facts = await exchange.ended
    clearTimeout(this.#open.get(exchange)?.timer)
    this.#open.delete(exchange)
    return facts
  }
}

function isEnforced({ kind, rules }: Plan): boolean {
  return kind === 'fence' || (kind === 'refuse' && rules !== undefined)
}
