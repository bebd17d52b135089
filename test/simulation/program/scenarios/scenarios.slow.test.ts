/** The scenarios share one child process, because the simulated machine replaces the timers and sockets. */
import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { test } from 'node:test'
import { fileURLToPath } from 'node:url'
import type { Result } from './main.ts'

const main = fileURLToPath(new URL('main.js', import.meta.url))
const output = execFileSync(process.execPath, [main], { encoding: 'utf8' })

for (const { name, failure } of JSON.parse(output) as Result[]) {
  test(name, () => {
    if (failure !== undefined) assert.fail(failure)
  })
}
