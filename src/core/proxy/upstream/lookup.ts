import dns from 'node:dns'
import type { LookupFunction } from 'node:net'
import { setTimeout as delay } from 'node:timers/promises'

/** A resolver that takes longer counts as slow. */
const PATIENCE_MS = 100

type Answer = Parameters<Parameters<LookupFunction>[2]>

/**
 * Resolves one name for each new connection. A lookup holds one of the threads that also run file
 * operations, and delays other lookups, such as the store's. So connections share a running lookup.
 * If the resolver is slow or down, they use its last addresses, for up to `maxAgeMs`.
 */
export function createLookup(maxAgeMs: number): LookupFunction {
  let running: { readonly answer: Promise<Answer>; readonly late: Promise<undefined> } | undefined
  let last: { readonly answer: Answer; readonly at: number } | undefined

  async function ask(name: string, options: dns.LookupOptions): Promise<Answer> {
    const answer = await new Promise<Answer>((resolve) =>
      dns.lookup(name, options, (...outcome) => resolve(outcome)),
    )
    running = undefined
    if (!isOutage(answer)) last = answer[0] ? undefined : { answer, at: performance.now() }
    return answer
  }

  return (name, options, done) => {
    running ??= { answer: ask(name, options), late: delay(PATIENCE_MS, undefined, { ref: false }) }
    const { answer, late } = running
    void Promise.race([answer, late]).then(async (inTime) => {
      const recent = last && performance.now() - last.at < maxAgeMs ? last.answer : undefined
      done(...(inTime === undefined || isOutage(inTime) ? (recent ?? (await answer)) : inTime))
    })
  }
}

function isOutage([error]: Answer): boolean {
  return error?.code === 'EAI_AGAIN'
}
