/** When the findings about `settle` begin and end. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { HOUR_MS, NIGHTLY_MS } from '../../../src/telemetry/records/types.ts'
import { JOBS, Recorded } from './recorded.ts'

const TOO_SHORT = 'action settle_too_short'

const withTimeout = (responseTimeout: string) => ({
  upstream: { url: 'http://127.0.0.1:1', responseTimeout },
})

const take = (it: Recorded, upstreamMs: number) =>
  it.record('PUT /jobs/1', 'accepted', 'fenced', { upstreamMs })

test('without settle, a write may take responseTimeout, and at least five seconds', () => {
  const it = new Recorded(withTimeout('2s'))
  take(it, 5_000)
  assert.deepEqual(it.findings(), [])
  take(it, 12_000)
  assert.deepEqual(it.findings(), [TOO_SHORT])
  for (const [settings, expected] of [
    [withTimeout('11s'), [TOO_SHORT]],
    [withTimeout('12s'), []],
    [{ fence: { settle: '11s' } }, [TOO_SHORT]],
    [{ ...withTimeout('2s'), routes: [{ path: JOBS, settle: '12s' }] }, []],
  ] as const) {
    it.reload(settings)
    assert.deepEqual(it.findings(), expected)
  }
})

test('the finding ends 26 hours after the last slow write, even if that was not the slowest', () => {
  const it = new Recorded({ fence: { settle: '1s' } })
  take(it, 3_000)
  it.now += HOUR_MS / 2
  take(it, 2_000)
  it.now += NIGHTLY_MS - 1_000
  take(it, 1)
  assert.deepEqual(it.findings(), [TOO_SHORT])
  it.now += 1_000
  assert.deepEqual(it.findings(), [])
})

test('the records keep about one slow write for each hour', () => {
  const it = new Recorded({ fence: { settle: '1s' } })
  for (let i = 0; i < 500; i++) {
    it.now += HOUR_MS / 10
    take(it, 10_000 - i)
  }
  assert.ok((it.recorder.read().routes[0]?.overdue.length ?? Infinity) <= 28)
})

test('every status in settleAfter is a note on a route without settle', () => {
  const it = new Recorded({ fence: { settleAfter: [200] } })
  take(it, 1)
  assert.deepEqual(it.findings(), ['note settle_not_configured'])
})
