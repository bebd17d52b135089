import { LeaseUnavailableError } from './errors.ts'
import { retryAfterMs } from './timing.ts'

export type Timer = ReturnType<typeof setTimeout>

/** A timer that does not keep a Node process alive. */
export function background(ms: number, then: () => void): Timer {
  const timer = setTimeout(then, Math.max(0, ms))
  // In browsers a timer is a number.
  ;(timer as { unref?: () => void }).unref?.()
  return timer
}

/** Repeats `attempt` while the service is unavailable. The last try begins after `withinMs`. */
export async function retry<T>(
  ttlMs: number,
  withinMs: number,
  signal: AbortSignal | undefined,
  attempt: () => Promise<T>,
): Promise<T> {
  const lastAt = performance.now() + withinMs
  for (;;) {
    try {
      return await attempt()
    } catch (error) {
      if (!(error instanceof LeaseUnavailableError) || performance.now() >= lastAt) throw error
    }
    const leftMs = lastAt - performance.now()
    await pause(Math.min(retryAfterMs(ttlMs, Math.random()), leftMs), signal)
  }
}

/** Ends early if `signal` is aborted. */
export function pause(ms: number, signal: AbortSignal | undefined): Promise<void> {
  return new Promise((resolve) => {
    const end = () => {
      clearTimeout(timer)
      signal?.removeEventListener('abort', end)
      resolve()
    }
    const timer = setTimeout(end, Math.max(0, ms))
    signal?.addEventListener('abort', end)
  })
}

/**
 * Lets Node process the pending events of its sockets. Uses no timer, because a user's tests may
 * use fake timers. Browsers do not need this, because they watch their sockets in another thread.
 */
export async function pollSockets(): Promise<void> {
  if (!('process' in globalThis) || typeof MessageChannel !== 'function') return
  // Three messages span a complete poll of the event loop. The first may arrive in the current
  // poll, and the second ahead of the other events of the next poll.
  for (let messages = 0; messages < 3; messages++) await passMessage()
}

async function passMessage(): Promise<void> {
  const { port1, port2 } = new MessageChannel()
  await new Promise((resolve) => {
    port1.addEventListener('message', resolve)
    port1.start()
    port2.postMessage(null)
  })
  port1.close()
}
