/** `unlisted_proxy`. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { Recorded } from '../../evidence/records/recorded.ts'
import { after, factsOf, iso, play } from './story.ts'

const found = (it: Recorded) =>
  factsOf(it.conclude(), 'unlisted_proxy', 'severity', 'addresses', 'until')

test('a proxy in front is a note until it is in trustedProxies, or for 26 hours', () => {
  for (const story of ['200', 'missing']) {
    const it = play(after('missing'), story, { proxy: '10.0.0.9', upstreamMs: 1 })
    const expected = [['note', ['10.0.0.9'], iso(it.now)]]
    assert.deepEqual(found(play(it, '25h')), expected)
    it.reload({ trustedProxies: ['10.0.0.0/8'] })
    assert.deepEqual(found(it), [])
    it.reload({})
    assert.deepEqual(found(play(it, '1h')), [])
  }
})

test('the finding has the first five addresses, and the last write', () => {
  const it = new Recorded()
  const addresses = [1, 2, 3, 4, 5, 6].map((host) => `10.0.1.${host}`)
  for (const proxy of addresses) play(it, 'missing /jobs/1/x, missing /jobs/1/y', { proxy })
  assert.deepEqual(found(it), [['note', addresses.slice(0, 5), iso(it.now)]])
})
