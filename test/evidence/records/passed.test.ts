import assert from 'node:assert/strict'
import { test } from 'node:test'
import { MAX_UNLISTED } from '../../../src/evidence/records/passed.ts'
import { JOBS, Recorded } from './recorded.ts'

test('a flood of passing requests stays bounded, and does not displace a correction', () => {
  const it = new Recorded({ routes: [{ path: JOBS, mode: 'observe' }] })
  it.record('PUT /jobs/17/state', 'missing', 'observed')
  it.record('PUT /jobs/18/state', 'accepted', 'observed')
  for (let i = 0; i < 10 * MAX_UNLISTED; i++) it.record(`PUT /jobs/1/x${i}`, 'accepted', 'observed')
  const { passed } = it.recorder.read()
  assert.ok(passed.length <= 2 * (2 * MAX_UNLISTED + 1))
  assert.equal(passed.filter(([key]) => key.startsWith('PUT /jobs/{n}/state')).length, 2)
})

test('an enforced write is not noted', () => {
  const it = new Recorded()
  it.record('PUT /jobs/17/state', 'accepted', 'fenced')
  assert.deepEqual(it.recorder.read().passed, [])
})
