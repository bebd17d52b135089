import assert from 'node:assert/strict'
import {
  copyFileSync,
  mkdirSync,
  readFileSync,
  renameSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs'
import { join } from 'node:path'
import { describe, test } from 'node:test'
import type { Database } from 'better-sqlite3'
import { checkpoint, closeComplete } from '../../../src/stores/sqlite/complete.ts'
import { openFile } from '../../../src/stores/sqlite/file.ts'
import { restore } from '../../../src/stores/sqlite/restore.ts'
import { StoreError } from '../../../src/core/store/store.ts'
import { temporaryFolder } from '../folder.ts'
import { insert, rowsOf, valuesOf } from './tables.ts'

const folder = temporaryFolder()
let files = 0

function newPath(): string {
  const own = join(folder, String(files++))
  mkdirSync(own)
  return join(own, 'fence.db')
}

function within<T>(path: string, use: (db: Database) => T): T {
  const { db } = openFile(path, true)
  try {
    return use(db)
  } finally {
    closeComplete(db)
  }
}

/** A store as a run has left it. Like a backup, it has no record of a clean stop. */
function storeWith(fill: (db: Database) => unknown): string {
  const path = newPath()
  within(path, fill)
  return path
}

const ignore = () => undefined
const about = (silenceMs: number) => `'${JSON.stringify({ silenceMs })}'`

describe('the writes of a lost store get the longest settle time', () => {
  async function assertWaits(backup: string, settleMs: number, waitMs: number, path = newPath()) {
    let began = Infinity
    await restore(backup, path, settleMs, (message) => {
      assert.match(message, new RegExp(`waits ${waitMs}ms`))
      began = performance.now()
    })
    assert.ok(performance.now() - began >= waitMs - 1)
  }

  const busy = () =>
    storeWith((db) => {
      insert(db, 'marks', ['/a 1'], { presence: 1 })
      db.exec(`UPDATE run SET about = ${about(150)}`)
    })

  test('which may be that of the settings', () => assertWaits(busy(), 200, 200))

  test("which may be that of the backup's run", () => assertWaits(busy(), 10, 150))

  test('even if that run was idle during the backup', () =>
    assertWaits(
      storeWith((db) => db.exec(`UPDATE run SET about = ${about(150)}`)),
      10,
      150,
    ))

  test('which may be that of a run that had crashed before', () => {
    const runs = `INSERT INTO earlier_runs (about) VALUES (${about(20)}), (${about(150)}), (NULL)`
    return assertWaits(
      storeWith((db) => db.exec(runs)),
      10,
      150,
    )
  })
})

function withEverything(db: Database): void {
  insert(db, 'marks', ['/spent 2'], { spent_by: 'worker' })
  insert(db, 'marks', ['/unspent 3'], { presence: 1 })
  insert(db, 'leases', ['/unspent 3'])
  db.exec(`INSERT INTO sealing_key VALUES (x'01'); UPDATE run SET about = ${about(1)}`)
}

test('a replaced store has only the marks of the backup, and all count as spent', async () => {
  const [backup, path] = [storeWith(withEverything), newPath()]
  const before = readFileSync(backup)
  await restore(backup, path, 0, ignore)
  within(path, (db) => {
    assert.deepEqual(rowsOf(db, 'marks', 'spent_by'), ['/spent 2 worker', '/unspent 3 restore'])
    for (const table of ['leases', 'sealing_key', 'left_behind', 'earlier_runs'])
      assert.deepEqual(valuesOf(db, `SELECT 1 FROM ${table}`), [], table)
  })
  assert.deepEqual(readFileSync(backup), before)
})

test('a readable store loses its leases and its key, but neither a mark nor a write in flight', async () => {
  const backup = storeWith((db) => insert(db, 'marks', ['/new 1', '/spent 1']))
  const path = storeWith(withEverything)
  const { kept, isLossy, aside = '' } = await restore(backup, path, 0, ignore)
  assert.deepEqual([kept, isLossy], [2, true])
  within(path, (db) => {
    assert.deepEqual(rowsOf(db, 'marks'), ['/new 1', '/spent 2', '/unspent 3'])
    assert.deepEqual(rowsOf(db, 'left_behind'), ['/unspent 3'])
    for (const table of ['leases', 'sealing_key'])
      assert.deepEqual(valuesOf(db, `SELECT 1 FROM ${table}`), [], table)
  })
  within(aside, (db) => assert.deepEqual(rowsOf(db, 'leases'), ['/unspent 3']))
})

test('a store that is put back during the wait keeps its marks', async () => {
  const backup = storeWith((db) => insert(db, 'marks', ['/a 1']))
  const [found, path] = [storeWith((db) => insert(db, 'marks', ['/a 2'])), newPath()]
  await restore(backup, path, 0, () => renameSync(found, path))
  within(path, (db) => assert.deepEqual(rowsOf(db, 'marks'), ['/a 2']))
})

/** Copies the files of a store that is in use, as a crash would leave them. */
function crashedWith(fill: (db: Database) => unknown, suffixes = ['', '-wal']): string {
  const [running, path] = [newPath(), newPath()]
  within(running, (db) => {
    fill(db)
    for (const suffix of suffixes) copyFileSync(running + suffix, path + suffix)
  })
  return path
}

test('a backup with its -wal gives the marks of both files', async () => {
  const [backup, path] = [crashedWith((db) => insert(db, 'marks', ['/a 2'])), newPath()]
  await restore(backup, path, 0, ignore)
  within(path, (db) => assert.deepEqual(rowsOf(db, 'marks'), ['/a 2']))
})

for (const problem of ['incomplete', 'mismatched']) {
  test(`the marks in the main file of a store that is ${problem} are kept`, async () => {
    const path = crashedWith(
      (db) => {
        insert(db, 'marks', ['/a 2'])
        checkpoint(db)
      },
      [''],
    )
    if (problem === 'mismatched') copyFileSync(`${crashedWith(ignore)}-wal`, `${path}-wal`)
    const backup = storeWith((db) => insert(db, 'marks', ['/a 1', '/b 1']))
    const restored = await restore(backup, path, 0, ignore)
    assert.deepEqual([restored.problem, restored.kept, restored.isLossy], [problem, 1, true])
    within(path, (db) => assert.deepEqual(rowsOf(db, 'marks'), ['/a 2', '/b 1']))
  })
}

test('a store is not replaced if its readable marks cannot be copied', async () => {
  const path = crashedWith(ignore, [''])
  copyFileSync(`${crashedWith(ignore)}-wal`, `${path}-wal`)
  // The copy fails at this folder, as it would on a full disk.
  mkdirSync(`${path}-complete`)
  const before = readFileSync(path)
  await assert.rejects(restore(storeWith(ignore), path, 0, ignore), /EISDIR/)
  assert.ok(readFileSync(path).equals(before))
})

test('the -wal of a missing store is moved aside, because SQLite would apply it to the new file', async () => {
  const path = crashedWith((db) => insert(db, 'marks', ['/a 1']), ['-wal'])
  const wal = readFileSync(`${path}-wal`)
  const backup = storeWith((db) => insert(db, 'marks', ['/a 2']))
  const { aside = '' } = await restore(backup, path, 0, ignore)
  assert.ok(readFileSync(`${aside}-wal`).equals(wal))
  within(path, (db) => assert.deepEqual(rowsOf(db, 'marks'), ['/a 2']))
})

test('a store behind a symbolic link is replaced where it is, so that both paths keep one set of marks', async () => {
  const [backup, real, link] = [storeWith(withEverything), newPath(), newPath()]
  writeFileSync(real, 'damaged')
  symlinkSync(real, link)
  await restore(backup, link, 0, ignore)
  within(link, (db) => insert(db, 'marks', ['/later 4']))
  within(real, (db) => assert.equal(valuesOf(db, 'SELECT 1 FROM marks').length, 3))
})

test('a damaged store is kept aside', async () => {
  const path = newPath()
  writeFileSync(path, 'damaged'.repeat(1_000))
  const { aside = '' } = await restore(storeWith(ignore), path, 0, ignore)
  assert.equal(readFileSync(aside, 'utf8'), 'damaged'.repeat(1_000))
})

test('a file of a later version, or of another program, is not replaced', async () => {
  for (const pragma of ['user_version = 99', 'application_id = 1']) {
    const path = storeWith((db) => db.pragma(pragma))
    const before = readFileSync(path)
    await assert.rejects(restore(storeWith(ignore), path, 0, ignore), StoreError)
    assert.ok(readFileSync(path).equals(before), pragma)
  }
})

test('a store that is in use is not replaced', async (t) => {
  const path = newPath()
  const { db } = openFile(path, true)
  t.after(() => db.close())
  await assert.rejects(restore(storeWith(ignore), path, 0, ignore), /in use/)
})
