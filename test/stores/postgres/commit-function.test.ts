import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { test } from 'node:test'
import { COMMIT_SQL, commitSql } from '../../scripts/commit-sql.ts'

test('commit.generated.sql matches the current PostgreSQL commit function', () => {
  assert.equal(
    readFileSync(COMMIT_SQL, 'utf8'),
    commitSql(),
    `${COMMIT_SQL} is outdated. Run "npm run generate".`,
  )
})
