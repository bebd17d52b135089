import { setTimeout as delay } from 'node:timers/promises'

export type Condition = () => boolean | Promise<boolean>

/** Polls `condition`. Returns false if it does not hold in time. */
export async function holdsWithin(limitMs: number, condition: Condition): Promise<boolean> {
  const began = performance.now()
  while (!(await condition())) {
    const waitedMs = performance.now() - began
    if (waitedMs > limitMs) return false
    // Many conditions send a request, so a long wait polls less often.
    await delay(Math.min(5 + waitedMs / 20, 50))
  }
  return true
}
