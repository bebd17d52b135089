import assert from 'node:assert/strict'
import { test } from 'node:test'
import fc from 'fast-check'
import { readSettingsFile } from '../../src/config/file.ts'
import { readPlainYaml } from '../../src/config/plain-yaml.ts'

/** Enough to take the fast path. */
const PADDING = `#${'.'.repeat(10_000)}\n`

function read(text: string) {
  const file = readSettingsFile('f', { text })
  return 'errors' in file ? 'refused' : [file.settings, file.from(['a'])]
}

test('a large file has the same values and positions as a small one', () => {
  const scalar = fc.constantFrom(
    '/a/{b:int}/**',
    '17',
    '1.10',
    '017',
    '0x1',
    '1_0',
    '1e3',
    '-0',
    '.inf',
    '30s',
    '127.0.0.1:80',
    '2026-01-01',
    'True',
    'yes',
    '~',
    "'it''s'",
    '"\\u00e9"',
    '!!str 1',
    '!x y',
    '*base',
    '*none',
    '{<<: *base}',
    'a # b',
    '|\n    a',
    'a\n    b',
    '[',
  )
  const value = fc.oneof(
    scalar,
    scalar.map((one) => `[${one}]`),
    scalar.map((one) => `\n  - ${one}`),
  )
  const line = fc
    .tuple(fc.constantFrom('a', 'b', 'c', '$schema', '__proto__'), value)
    .map((pair) => `${pair.join(': ')}\n`)
  let fast = 0
  const property = fc.property(fc.array(line, { minLength: 1, maxLength: 2 }), (lines) => {
    const text = `x-base: &base {k: v}\n${lines.join('')}`
    assert.deepEqual(read(text + PADDING), read(text))
    if (readPlainYaml(text, 10) !== undefined) fast++
  })
  fc.assert(property, { numRuns: 500 })
  assert.ok(fast > 100)
})

test('the fast path gives up on cyclic and multiplying aliases', () => {
  const levels = [1, 2, 3, 4, 5].map((n) => `a${n}: &a${n} [${`*a${n - 1}, `.repeat(100)}]`)
  assert.equal(readPlainYaml(['a0: &a0 x', ...levels].join('\n'), 1000), undefined)
  assert.equal(readPlainYaml('a: &a [*a]', 1000), undefined)
})
