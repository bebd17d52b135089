import dns from 'node:dns'
import type { LookupFunction } from 'node:net'
import { setTimeout as delay } from 'node:timers/promises'
import type { ForwardSettings } from './exchange.ts'

/** A resolver that takes longer counts as slow. */
const PATIENCE_MS = 100

type Answer = Parameters<Parameters<LookupFunction>[2]>

/**
 * Resolves one name for each new connection. A lookup holds one of the threads that also run file
 * operations, and delays other lookups, such as the store's. So connections share a running lookup.
 *
 * If the resolver is slow or down, they use its last addresses. Another server can take an address
 * over, so these last only as long as a kept connection would. Call `forget` if one fails.
 */
export function createLookup({ keepAliveMs, maxConnectionAgeMs }: ForwardSettings) {
  let running: { readonly answer: Promise<Answer>; readonly late: Promise<undefined> } | undefined
  let last: { readonly answer: Answer; readonly at: number; usedAt: number } | undefined

  async function ask(name: string, options: dns.LookupOptions): Promise<Answer> {
    const answer = await new Promise<Answer>((resolve) =>
      dns.lookup(name, options, (...outcome) => resolve(outcome)),
    )
    running = undefined
    const at = performance.now()
    if (!isOutage(answer)) last = answer[0] ? undefined : { answer, at, usedAt: at }
    return answer
  }

  function reuse(now = performance.now()): Answer | undefined {
    if (!last || now - last.at >= maxConnectionAgeMs || now - last.usedAt >= keepAliveMs) return
    last.usedAt = now
    return last.answer
  }

  const lookup: LookupFunction = (name, options, done) => {
    running ??= { answer: ask(name, options), late: delay(PATIENCE_MS, undefined, { ref: false }) }
    const { answer, late } = running
    void Promise.race([answer, late]).then(async (inTime) => {
      done(...(inTime === undefined || isOutage(inTime) ? (reuse() ?? (await answer)) : inTime))
    })
  }
  return { lookup, forget: () => void (last = undefined) }
}

function isOutage([error]: Answer): boolean {
  return error?.code === 'EAI_AGAIN'
}
