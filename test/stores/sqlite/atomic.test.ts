/** Maintenance that fails at a later statement must not keep the earlier ones. A trigger causes the failure. */
import assert from 'node:assert/strict'
import { join } from 'node:path'
import { test, type TestContext } from 'node:test'
import type { Database } from 'better-sqlite3'
import { closeComplete } from '../../../src/stores/sqlite/complete.ts'
import { openFile } from '../../../src/stores/sqlite/file.ts'
import { lowerMark, pruneMarks, readIssueFloor } from '../../../src/stores/sqlite/maintenance.ts'
import { restore } from '../../../src/stores/sqlite/restore.ts'
import { temporaryFolder } from '../folder.ts'
import { token } from '../../support/stores/session.ts'
import { insert, rowsOf } from './tables.ts'

const folder = temporaryFolder()
let files = 0

const JOB = { scope: '/a', mark: token('9') }

function open(t: TestContext, path = join(folder, `${files++}.db`)): Database {
  const { db } = openFile(path, true, 'recovery')
  t.after(() => db.close())
  return db
}

/** A store with an issue floor and the mark of `JOB`, in which `statement` fails. */
function failingAt(t: TestContext, statement: string): Database {
  const db = open(t)
  pruneMarks(db, [], token('3'))
  insert(db, 'marks', ['/a 9'])
  insert(db, 'leases', ['/a 2'])
  db.exec(`CREATE TRIGGER fail BEFORE ${statement} BEGIN SELECT raise(ABORT, 'staged'); END`)
  return db
}

function assertUnchanged(db: Database): void {
  assert.deepEqual(
    [readIssueFloor(db), rowsOf(db, 'marks'), rowsOf(db, 'leases')],
    [token('3'), ['/a 9'], ['/a 2']],
  )
}

for (const statement of ['INSERT ON issue_floor', 'DELETE ON leases']) {
  test(`a prune that fails at ${statement} changes nothing`, (t) => {
    const db = failingAt(t, statement)
    assert.throws(() => pruneMarks(db, [JOB], JOB.mark), /staged/)
    assertUnchanged(db)
  })
}

test('a reset that cannot record the last grant changes nothing', (t) => {
  const db = failingAt(t, 'INSERT ON last_grants')
  const lowering = { ...JOB, session: '', to: token('5'), by: '{}', lastGrant: token('5') }
  assert.throws(() => lowerMark(db, lowering), /staged/)
  assertUnchanged(db)
})

test('a restore that cannot store a mark changes no mark, floor or lease', async (t) => {
  const [db, backup] = [failingAt(t, 'INSERT ON marks'), open(t)]
  pruneMarks(backup, [], JOB.mark)
  insert(backup, 'marks', ['/b 10'])
  for (const each of [db, backup]) closeComplete(each)
  await assert.rejects(
    restore(backup.name, db.name, 'current', 0, () => undefined),
    /staged/,
  )
  assertUnchanged(open(t, db.name))
})
