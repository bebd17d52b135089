import assert from 'node:assert/strict'
import { test } from 'node:test'
import { DeclaredNames, MAX_URLS } from '../../../src/telemetry/records/names.ts'

const conflictsOf = (names: DeclaredNames) =>
  names.read(0, Infinity)?.conflicts.map(([, { url }]) => url)

function namesInUse(): DeclaredNames {
  const names = new DeclaredNames()
  names.count('quiet', 1, 0)
  return names
}

test('a job that writes many paths, and then deletes one of another job, is found', () => {
  const names = namesInUse()
  let at = 0
  for (let i = 0; i < 200; i++) names.compare('PUT', `/quiet/${i}`, ['quiet'], at++)
  for (let i = 0; i < 3 * MAX_URLS; i++) names.compare('PUT', `/busy/${i}`, ['busy'], at++)
  assert.deepEqual(conflictsOf(names), [])

  const restarted = new DeclaredNames()
  restarted.restore(names.read(0, Infinity) ?? assert.fail())
  for (const sample of [names, restarted]) {
    sample.compare('DELETE', '/quiet/0', ['busy'], at++)
    assert.deepEqual(conflictsOf(sample), ['/quiet/0'])
  }
})

test('a change before the earlier records are read is compared with them', () => {
  const [earlier, later] = [namesInUse(), namesInUse()]
  earlier.compare('PUT', '/a', ['quiet'], 1)
  later.compare('PUT', '/a', ['busy'], 2)
  later.restore(earlier.read(0, Infinity) ?? assert.fail())
  assert.deepEqual(conflictsOf(later), ['/a'])
})
