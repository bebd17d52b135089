import assert from 'node:assert/strict'
import { test } from 'node:test'
import fc from 'fast-check'
import {
  acquireTimeoutMs,
  parseDuration,
  renewAfterMs,
  renewalTimeoutMs,
  retryAfterMs,
} from '../../src/client/timing.ts'
import { MAX_DURATION_MS, formatDuration } from '../../src/base/duration.ts'

const ttl = fc.integer({ min: 1, max: MAX_DURATION_MS })
const random = fc.double({ min: 0, max: 1, maxExcluded: true, noNaN: true })

test('renewals come between 4/15 and 1/3 of the TTL, spread over all of that', () => {
  fc.assert(
    fc.property(ttl, random, (ttlMs, x) => {
      const ms = renewAfterMs(ttlMs, x)
      assert.ok(ms <= ttlMs / 3 && ms >= (ttlMs * 4) / 15 - 1e-6)
    }),
  )
  assert.equal(renewAfterMs(15_000, 0), 5_000)
  assert.equal(renewAfterMs(15_000, 1), 4_000)
})

test('a renewal and two more tries fit into the TTL, however each is lost', () => {
  fc.assert(
    fc.property(ttl, random, random, random, (ttlMs, a, b, c) => {
      const lost = renewalTimeoutMs(ttlMs)
      const third =
        renewAfterMs(ttlMs, a) + lost + retryAfterMs(ttlMs, b) + lost + retryAfterMs(ttlMs, c)
      assert.ok(third < ttlMs * 0.95, `${third} of ${ttlMs} ms`)
    }),
  )
})

test('there is a pause of at most a second between tries, for short and for long leases', () => {
  fc.assert(
    fc.property(ttl, random, (ttlMs, x) => {
      const ms = retryAfterMs(ttlMs, x)
      assert.ok(ms >= Math.min(ttlMs / 16, 500) && ms <= Math.min(ttlMs / 8, 1_000))
    }),
  )
})

test('every duration that the service can write is understood', () => {
  fc.assert(
    fc.property(ttl, (ms) => {
      assert.equal(parseDuration(formatDuration(ms)), ms)
    }),
  )
  for (const text of ['', '15', '-1s', 's', '30s1m']) {
    assert.equal(parseDuration(text), undefined, text)
  }
  assert.equal(parseDuration('9999h'), 2 ** 31 - 1, 'what a timer can hold')
})

test('a request for a lease outlasts the wait of the service, whichever is longer', () => {
  assert.equal(acquireTimeoutMs(undefined, Infinity), 200_000)
  assert.equal(acquireTimeoutMs('4m', Infinity), 250_000)
  assert.equal(acquireTimeoutMs('5s', 30_000), 33_000)
  assert.equal(acquireTimeoutMs('1m', 30_000), 63_000)
})
