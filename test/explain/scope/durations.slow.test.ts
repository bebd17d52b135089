import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { History } from '../../../src/evidence/history/history.ts'
import { parseToken } from '../../../src/model/token.ts'
import { runCommand } from '../../support/cli/console.ts'
import { startProxy } from '../../support/proxy.ts'
import { WITHOUT_THREADS } from '../../support/threads.ts'
import { startUpstream } from '../../support/upstream.ts'

test('a line of several writes or waits gives the longest one, also across minutes', async (t) => {
  t.mock.timers.enable({ apis: ['Date'], now: Date.parse('2026-03-03T09:14:00Z') })
  const opened: History[] = []
  const history: typeof WITHOUT_THREADS.history = (settings) => {
    const one = WITHOUT_THREADS.history(settings)
    opened.push(one)
    return one
  }
  const proxy = await startProxy(t, (await startUpstream(t)).url, {}, { history })
  const endAfter = (ms: number, event: 'write' | 'barrier_wait', durationMs: number) => {
    t.mock.timers.tick(ms)
    opened[0]?.note({ event, scope: '/jobs/17', token: parseToken('1'), durationMs })
  }
  const lines = async () => (await runCommand(proxy, 'history /jobs/17')).output
  for (let i = 0; i < 2; i++) endAfter(10_000, 'write', 40_000)
  for (let i = 0; i < 4; i++) endAfter(2_500, 'barrier_wait', 10_000)
  assert.match(await lines(), /write ×2 .* in flight for up to 40 s/)
  assert.match(await lines(), /barrier_wait ×4 .* waited up to 10 s for older writes/)
  endAfter(60_000, 'write', 2_000)
  assert.match(await lines(), /write ×3 .* in flight for up to 40 s/)
})
