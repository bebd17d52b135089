import assert from 'node:assert/strict'
import { test } from 'node:test'
import { syntaxMessage } from '../../src/base/yaml-syntax.ts'

test('the message for a YAML syntax error has at most 200 characters', () => {
  for (const code of ['UNEXPECTED_TOKEN', 'BAD_ALIAS'] as const) {
    assert.equal(syntaxMessage({ code, message: 'x'.repeat(1_000) }).length, 200)
  }
})
