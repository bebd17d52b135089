import { syncBuiltinESMExports } from 'node:module'
import type { TestContext } from 'node:test'
import timers from 'node:timers/promises'

/** Replaces `setTimeout` of `node:timers/promises` in the whole process, so the test must not run concurrently. */
export function replaceSleep(t: TestContext, sleep: (ms: number) => Promise<void>): void {
  const { mock } = t.mock.method(timers, 'setTimeout', sleep)
  syncBuiltinESMExports()
  t.after(() => {
    mock.restore()
    syncBuiltinESMExports()
  })
}
