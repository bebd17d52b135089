import assert from 'node:assert/strict'
import { test } from 'node:test'
import { CLI } from '../support/built.ts'
import { formatNames, namesOf, promisedNames } from './names.ts'

test('every public name of every release is still there', async (t) => {
  const promised = promisedNames()
  assert.notEqual(promised.length, 0)
  const present = new Set((await namesOf(t, CLI)).map(String))
  const missing = promised.filter((name) => !present.has(String(name)))
  assert.equal(missing.length, 0, `These names are gone:\n${formatNames(missing)}`)
})
