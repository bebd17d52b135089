import assert from 'node:assert/strict'
import { test } from 'node:test'
import { createLog } from '../../src/base/log.ts'

test('each line has the time at which it was written', (t) => {
  t.mock.timers.enable({ apis: ['Date'], now: Date.parse('2026-12-31T23:59:59.998Z') })
  const times: unknown[] = []
  const write = (line: string) => times.push((JSON.parse(line) as { time: unknown }).time)
  const log = createLog('info', { write })
  for (const passed of [0, 0, 1, 1]) {
    t.mock.timers.tick(passed)
    log.info('a line')
  }
  assert.deepEqual(times, [
    '2026-12-31T23:59:59.998Z',
    '2026-12-31T23:59:59.998Z',
    '2026-12-31T23:59:59.999Z',
    '2027-01-01T00:00:00.000Z',
  ])
})
