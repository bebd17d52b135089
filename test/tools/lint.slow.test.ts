import assert from 'node:assert/strict'
import { test } from 'node:test'
import { ESLint } from 'eslint'

const eslint = new ESLint({
  ruleFilter: ({ ruleId }) => ruleId === 'no-restricted-syntax',
})

/** The findings, as `line: message id`. The files are JavaScript, so that no types are loaded. */
async function lint(code: string): Promise<string[]> {
  const results = await eslint.lintText(code, { filePath: 'sample.js' })
  return results
    .flatMap(({ messages }) => messages)
    .map(({ line, messageId, message }) => `${line}: ${messageId ?? message}`)
}

test('a literal may be spread only under a condition', async () => {
  for (const code of ['run({ ...{ a }, b })', 'run([...[a], b])', 'run(...([a] as const))']) {
    assert.deepEqual(await lint(code), ['1: restrictedSyntax'], code)
  }
  assert.deepEqual(await lint('run({ ...(a && { a }) }, ...(b ? [b] : []), ...[c].flat())'), [])
})
