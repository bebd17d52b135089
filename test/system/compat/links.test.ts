/** Users keep a release's alerts and dashboard, and run its replicas beside newer ones. Both refer to the manual. */
import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { test } from 'node:test'
import { lackingHistory, RELEASES } from '../../support/releases.ts'
import { brokenReferences } from '../../docs/references.ts'

const SHOWN_TO_USERS = [
  'src/*.ts',
  'src/*.tsx',
  'deploy/*alerts.yaml',
  'deploy/*dashboard.json',
  'deploy/*NOTES.txt',
]
const COMMENT = /^\s*(?:\/\/|\/?\*|#).*$/gm

const skip = lackingHistory()

for (const release of RELEASES) {
  test(
    `every page and heading that a message, alert or dashboard of ${release} names exists`,
    { skip },
    () => {
      const text = execFileSync('git', ['grep', '-h', '', release, '--', ...SHOWN_TO_USERS], {
        encoding: 'utf8',
        maxBuffer: Infinity,
      })
      assert.deepEqual(brokenReferences(text.replace(COMMENT, '')), [])
    },
  )
}
