import assert from 'node:assert/strict'
import { test } from 'node:test'
import { CLI_REFERENCE, fillOptionTables, readOptionRows } from '../scripts/cli-reference.ts'
import { captures, read } from '../support/docs/pages.ts'

const page = read(CLI_REFERENCE)
const options = readOptionRows()

test('the tables of options are current; `npm run generate` rewrites them', () => {
  assert.equal(page, fillOptionTables(page, options))
})

test('an option that is in no table is an error', () => {
  const more = new Map([...options, ['completion', ['| `--new` | New |\n']]])
  assert.throws(() => fillOptionTables(page, more), /needs <!-- options: completion -->/)
})

test('the text around the tables covers every command, and mentions only real flags', () => {
  // `store` only groups its subcommands.
  assert.deepEqual(new Set(['store', ...captures(page, /^### (.*)$/gm)]), new Set(options.keys()))
  const flagsIn = (text: string) => new Set(captures(text, /(--[a-z][a-z-]*)/g))
  const rows = [...options.values()].flat()
  assert.deepEqual(flagsIn(page), flagsIn(`--help --version ${rows.join('')}`))
})
