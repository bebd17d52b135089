/** What the records forget when the settings change. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { JOBS, Recorded } from './recorded.ts'

test('a new route ends the failures that it covers, and not those of the same time', () => {
  const it = new Recorded()
  for (let i = 0; i < 20; i++) {
    it.record('PUT /v2/jobs/1', 'unmatched', 'refused')
    it.record('PUT /v3/jobs/1', 'unmatched', 'refused')
  }
  it.reload({ routes: [{ path: JOBS }, { path: `/v2${JOBS}` }] })
  const refused = it.conclude().find((finding) => finding.kind === 'writes_refused')
  assert.deepEqual([refused?.severity, refused?.count], ['action', 20])
})
