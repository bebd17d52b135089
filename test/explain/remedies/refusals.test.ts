/** `status` has fallbacks for the refusals of a newer proxy. They must not hide that a refusal of this build lacks its texts. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { nameReason } from '../../../src/explain/findings/wording.ts'
import { isRefusal } from '../../../src/evidence/records/result.ts'
import { REMEDIES } from '../../../src/explain/remedies/remedies.ts'
import { REFUSALS } from '../../../src/http/problems.ts'

const refusals = Object.keys(REFUSALS).filter(isRefusal)

test('each refusal has a wording in src/explain/findings/wording.ts', () => {
  const withoutWording = refusals.filter((refusal) => nameReason(refusal) === refusal)
  assert.deepEqual(withoutWording, [])
})

test('each refusal has a remedy in src/explain/remedies/remedies.ts', () => {
  const withoutRemedy = refusals.filter((refusal) => !REMEDIES.has(refusal))
  // The client only has to send such a write again, and the response says so.
  assert.deepEqual(withoutRemedy, ['incomplete'])
})
