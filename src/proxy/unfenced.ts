import type { Outcome } from '../base/outcome.ts'
import type { WriteInfo } from '../base/sender.ts'
import type { Result } from '../http/problems.ts'
import { isObserved } from '../routing/route.ts'
import { claimsOf } from './claims.ts'
import type { Report } from './report.ts'
import type { Request } from './request.ts'
import { resolve, type ProxySettings } from './settings.ts'
import type { Exchange } from './upstream/exchange.ts'

/** Forwards the requests that skip the barrier: reads, and writes that the configuration lets pass. */
export class Unfenced {
  readonly #report: Report
  /** Open exchanges that the settings after a reload might fence. */
  readonly #open = new Map<Exchange, { request: Request; timer?: NodeJS.Timeout | undefined }>()

  constructor(report: Report) {
    this.#report = report
  }

  /** `route` is the label of a route with `mode: pass`, whose writes count as reads. */
  async read(
    request: Request,
    { upstream }: ProxySettings,
    path: string,
    route = 'none',
  ): Promise<undefined> {
    const began = performance.now()
    const exchange = upstream.send(request, path)
    const outcome = await (route === 'none' ? exchange.ended : this.#track(request, exchange))
    this.#report.exchanged(request, route, began, outcome)
    this.#report.readEnded(request, route, outcome)
  }

  /** Forwards a write that the fence would refuse with `result`. */
  async write(
    request: Request,
    settings: ProxySettings,
    path: string,
    write: WriteInfo,
    result: Result,
  ): Promise<undefined> {
    const outcome = await this.exchange(request, settings, path, write, result)
    if (outcome.kind === 'responded') this.#report.count(request.req, write, result)
  }

  /** Forwards a write. If the upstream responds, the caller has to count the request. */
  async exchange(
    request: Request,
    { upstream }: ProxySettings,
    path: string,
    write: WriteInfo,
    result: Result | undefined,
  ): Promise<Outcome> {
    const began = performance.now()
    const outcome = await this.#track(request, upstream.send(request, path, { write, result }))
    this.#report.exchanged(request, write.route, began, outcome)
    if (outcome.kind !== 'responded') this.#report.respondToOutcome(request, outcome, write)
    return outcome
  }

  /**
   * Call this after a reload. An open write that the new settings would fence has `takeoverTimeout`
   * to end. Otherwise the WebSocket of a stale owner could stay open indefinitely.
   */
  limitNewlyFenced(settings: ProxySettings): void {
    const { takeoverTimeoutMs } = settings.config.fence
    for (const [exchange, open] of this.#open) {
      if (isFenced(settings, open.request)) {
        open.timer ??= setTimeout(() => exchange.abort(), takeoverTimeoutMs)
      } else {
        clearTimeout(open.timer)
        open.timer = undefined
      }
    }
  }

  async #track(request: Request, exchange: Exchange): Promise<Outcome> {
    this.#open.set(exchange, { request })
    const outcome = await exchange.ended
    clearTimeout(this.#open.get(exchange)?.timer)
    this.#open.delete(exchange)
    return outcome
  }
}

function isFenced(settings: ProxySettings, request: Request): boolean {
  const target = resolve(settings, request)
  if (target.kind !== 'write' || isObserved(target)) return false
  const claims = claimsOf(settings.tokenHeader, request.headers, target)
  return !('result' in claims && claims.passes === true)
}
