import assert from 'node:assert/strict'
import { existsSync, readdirSync } from 'node:fs'
import { test } from 'node:test'
import { NEAREST_TESTS } from './nearest.ts'

/** Mutation runs turn the last check off. The others have only data or types. */
const NOT_MUTATED = [
  'src/core/fence/decision.ts',
  'src/core/fence/last-check.ts',
  'src/core/fence/replica/dependencies.ts',
  'src/core/fence/write.ts',
]

test('npm run mutate covers every file of the fence', () => {
  const files = readdirSync('src/core/fence', { recursive: true, encoding: 'utf8' })
  const sources = files
    .filter((file) => file.endsWith('.ts'))
    .map((file) => `src/core/fence/${file}`)
  assert.deepEqual(sources.filter((source) => !(source in NEAREST_TESTS)).sort(), NOT_MUTATED)
})

test('npm run mutate covers every file of the findings and the records, except their types and words', () => {
  const sources = ['src/explain/findings', 'src/evidence/records'].flatMap((folder) =>
    readdirSync(folder, { recursive: true, encoding: 'utf8' })
      .filter((file) => file.endsWith('.ts'))
      .map((file) => `${folder}/${file}`),
  )
  assert.deepEqual(
    sources.filter((source) => !(source in NEAREST_TESTS)),
    [
      'src/explain/findings/finding.ts',
      'src/explain/findings/kinds.ts',
      'src/explain/findings/wording.ts',
      'src/evidence/records/schema.ts',
      'src/evidence/records/types.ts',
    ],
  )
})

test('npm run mutate names only files that exist', () => {
  const tests = Object.values(NEAREST_TESTS).flatMap((names) =>
    names.map((name) => `test/${name}.test.ts`),
  )
  const missing = [...Object.keys(NEAREST_TESTS), ...tests].filter((file) => !existsSync(file))
  assert.deepEqual(missing, [])
})
