/** Keeps the program's timers from deciding which calls it makes before the disturbed one. */
import { clearTimeout, setTimeout } from 'node:timers'
import timers from 'node:timers/promises'
import { wrap } from './gate.ts'
import { areThreadsIdle } from './threads.ts'

/** Certificates are polled less often, and every run would have to wait for that. */
const LONGEST_POLL_MS = 1_000

const RETRY_MS = 20

/**
 * Until `isReached`, a timer waits for the disk and the threads, so that a busy machine does not make
 * the program give up on a step. With `suspendsPolls`, a timer that does not keep the process alive
 * waits in any case.
 */
export function controlTimers(isReached: () => boolean, suspendsPolls: boolean): void {
  const isSuspended = () => suspendsPolls && !isReached()
  const isBusy = () =>
    !areThreadsIdle() || process.getActiveResourcesInfo().some((type) => type.startsWith('FSReq'))

  wrap(timers, 'setTimeout', (_, args, original) => {
    if ((args[2] as { ref?: boolean } | undefined)?.ref !== false) return original()
    args[0] = Math.min(Number(args[0]), LONGEST_POLL_MS)
    const sleep = (): unknown =>
      (original() as Promise<unknown>).then((value) => (isSuspended() ? sleep() : value))
    return sleep()
  })

  const retries = new WeakMap<object, NodeJS.Timeout>()
  for (const key of ['setTimeout', 'setInterval']) {
    wrap(globalThis, key, (_, args, original) => {
      const callback = args[0] as (...values: unknown[]) => void
      const fire = (...values: unknown[]) => {
        clearTimeout(retries.get(timer))
        if (!timer.hasRef() && isSuspended()) timer.refresh()
        else if (timer.hasRef() && !isReached() && isBusy())
          retries.set(timer, setTimeout(fire, RETRY_MS, ...values))
        else callback(...values)
      }
      args[0] = fire
      const timer = original() as NodeJS.Timeout
      return timer
    })
  }
  for (const key of ['clearTimeout', 'clearInterval']) {
    wrap(globalThis, key, (_, [timer], original) => {
      clearTimeout(retries.get(timer as object))
      return original()
    })
  }
}
