import assert from 'node:assert/strict'
import { test } from 'node:test'
import { runProgram } from '../support/program.ts'

test('the debug variables of the YAML library do not print the configuration', async (t) => {
  const env = { LOG_STREAM: 'stdout', LOG_TOKENS: '1' }
  const program = await runProgram(t, 'not a URL', { env })
  assert.equal((await program.ended).code, 2)
  assert.deepEqual(program.lines, [])
})
