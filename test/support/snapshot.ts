import assert from 'node:assert/strict'
import { existsSync, readFileSync, writeFileSync } from 'node:fs'

const UPDATE = 'If the change is intended, run this test with UPDATE_SNAPSHOTS=1.'

/** Compares a whole output with the one in `file`. */
export function assertSnapshot(file: string, actual: string): void {
  if (process.env['UPDATE_SNAPSHOTS'] === '1') writeFileSync(file, actual)
  assert.ok(existsSync(file), `${file} is missing. ${UPDATE}`)
  try {
    assert.equal(actual, readFileSync(file, 'utf8'))
  } catch (error) {
    throw new Error(`The output differs from ${file}. ${UPDATE}`, { cause: error })
  }
}
