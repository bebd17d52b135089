import assert from 'node:assert/strict'
import { test } from 'node:test'
import { ESLint } from 'eslint'

const eslint = new ESLint({
  ruleFilter: ({ ruleId }) => ruleId.startsWith('format/') || ruleId === 'no-restricted-syntax',
})

/** The findings, as `line: message id`. The files are JavaScript, so that no types are loaded. */
async function lint(code: string, filePath = 'sample.js'): Promise<string[]> {
  const results = await eslint.lintText(code, { filePath })
  return results
    .flatMap(({ messages }) => messages)
    .map(({ line, messageId, message }) => `${line}: ${messageId ?? message}`)
}

const WITH_ONE_TABLE = 'eslint.config.js'
const TABLE = '// prettier-ignore\nexport const table = [1,  2]\n'

test('a file may keep only as many tables from the formatter as the configuration says', async () => {
  assert.deepEqual(await lint(TABLE, WITH_ONE_TABLE), [])
  assert.deepEqual(await lint(TABLE + TABLE, WITH_ONE_TABLE), ['3: tooMany'])
  assert.deepEqual(await lint(TABLE), ['1: tooMany'])
  assert.deepEqual(await lint('/* prettier-ignore */\nconst a = {}'), ['1: tooMany'])
})

test('prettier-ignore is refused anywhere but on its own line before a literal', async () => {
  for (const code of [
    'const a = [1,  2] // prettier-ignore\nconst b = []',
    '/* prettier-ignore */ const a = []',
    'const a = <p>{/* prettier-ignore */}</p>',
    '// prettier-ignore\nrun([1,  2])',
    '// prettier-ignore\n[1,  2].forEach(run)',
    '// prettier-ignore\nconst a = () => []',
    '// prettier-ignore',
  ]) {
    assert.deepEqual(await lint(code, WITH_ONE_TABLE), ['1: misplaced'], code)
  }
})

test('a literal may be spread only under a condition', async () => {
  for (const code of ['run({ ...{ a }, b })', 'run([...[a], b])', 'run(...([a] as const))']) {
    assert.deepEqual(await lint(code), ['1: restrictedSyntax'], code)
  }
  assert.deepEqual(await lint('run({ ...(a && { a }) }, ...(b ? [b] : []), ...[c].flat())'), [])
})
