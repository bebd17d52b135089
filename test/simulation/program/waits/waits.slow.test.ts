/** Compares the expected waits with the simulated program. A new owner that writes too early ends the simulation. */
import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { test } from 'node:test'
import { fileURLToPath } from 'node:url'
import { section } from '../../../support/docs/pages.ts'
import { EXPECTED } from './expected.ts'
import type { Waits } from './main.ts'

/** In seconds: for the requests and commits, and for notifications that the simulated store loses. */
const SLACK = { alone: 0.3, shared: 2.3 }

const ROWS = Object.entries(EXPECTED)

const settings = Object.fromEntries(ROWS.map(([failure, row]) => [failure, row.shortenedBy]))
const main = fileURLToPath(new URL('main.js', import.meta.url))
const output = execFileSync(process.execPath, [main, JSON.stringify(settings)], {
  encoding: 'utf8',
})
const WAITS = JSON.parse(output) as Record<string, Waits>

test('each expected wait is simulated', () => {
  assert.deepEqual(Object.keys(WAITS), Object.keys(settings))
})

test('the manual states the expected waits', () => {
  const table = section('docs/operate/waits.md', 'After a failure')
  const rows = [...table.matchAll(/^\| (.+?) \|.*\| (\d+)(?:–(\d+))? \|$/gm)]
  assert.notEqual(rows.length, 0)
  for (const [, failure = '', least, most = least] of rows)
    assert.deepEqual([Number(least), Number(most)], EXPECTED[failure]?.seconds, failure)
})

for (const [failure, { seconds: stated }] of ROWS) {
  test(`${failure}: the wait is ${stated.join(' to ')} seconds`, () => {
    const { cases, shortened } = WAITS[failure] as Waits
    for (const [i, { isShared, range: [least, most] = stated, seconds }] of cases.entries()) {
      const slack = isShared ? SLACK.shared : SLACK.alone
      for (const wait of seconds)
        assert.ok(wait >= least - SLACK.alone && wait <= most + slack, `case ${i}: ${wait} s`)
    }
    const all = cases.flatMap(({ seconds }) => seconds)
    assert.ok(Math.min(...all) <= stated[0] + 1.5, `no case is as short as stated: ${all.join()}`)
    assert.ok(Math.max(...all) >= stated[1] - 1.5, `no case is as long as stated: ${all.join()}`)
    for (const [name, wait] of Object.entries(shortened))
      assert.ok(wait < Math.max(...all) - 1.5, `${name} leaves ${wait} s`)
  })
}
