/** What the store's file must never claim: that it is new, or that it has all marks without its `-wal`. */
import assert from 'node:assert/strict'
import { copyFileSync, existsSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import { closeComplete } from '../../../src/stores/sqlite/complete.ts'
import { nameDraft, openFile } from '../../../src/stores/sqlite/file.ts'
import { initializeFile } from '../../../src/stores/sqlite/initialize.ts'
import { restore } from '../../../src/stores/sqlite/restore.ts'
import { resumeFile } from '../../../src/stores/sqlite/resume.ts'
import { temporaryFolder } from '../folder.ts'
import { insert } from './tables.ts'

const folder = temporaryFolder()
let files = 0
const newPath = () => join(folder, `${files++}.db`)

test('a new store does not replace one that another process has just created', () => {
  const [draft, path] = [newPath(), newPath()]
  writeFileSync(draft, 'new')
  writeFileSync(path, 'with marks')
  assert.equal(nameDraft(draft, path), false)
  assert.equal(readFileSync(path, 'utf8'), 'with marks')
})

test("whatever creates a store says so if a link to a missing file is in the store's place", async () => {
  const [backup, target, path] = [newPath(), newPath(), newPath()]
  closeComplete(openFile(backup, true).db)
  symlinkSync(target, path)
  const [ignore, refusal] = [() => undefined, /is a link to .*, which is missing/]
  const resume = () => resumeFile({ path, create: true, generation: 1n, silenceMs: 0 }, ignore)
  assert.throws(() => openFile(path, true), refusal)
  assert.throws(() => initializeFile(path), refusal)
  await assert.rejects(restore(backup, path, 1n, 0, ignore), refusal)
  await assert.rejects(resume(), refusal)
  rmSync(path)
  await resume()
})

test('the main file of a store in use is refused without its -wal, at every attempt', (t) => {
  const [path, copy] = [newPath(), newPath()]
  const { db } = openFile(path, true)
  t.after(() => db.close())
  insert(db, 'marks', ['/a 1'])
  copyFileSync(path, copy)
  for (let attempt = 0; attempt < 2; attempt++)
    assert.throws(() => openFile(copy, false), { problem: 'incomplete' })
})

test('no -complete marker is written for an SQLite store whose -wal another program has deleted', () => {
  const path = newPath()
  const { db } = openFile(path, true)
  // As after a checkpoint on a full disk.
  db.exec('UPDATE run SET complete = 0; PRAGMA query_only = ON')
  rmSync(`${path}-wal`)
  closeComplete(db)
  assert.equal(existsSync(`${path}-complete`), false)
})

test('no -complete marker is written for an SQLite store whose -wal is still there after the close', (t) => {
  const path = newPath()
  const { db } = openFile(path, true)
  db.exec('UPDATE run SET complete = 0; PRAGMA query_only = ON')
  const close = db.close.bind(db)
  t.after(close)
  // On a full disk, SQLite closes the store without moving the pages of the -wal.
  t.mock.method(db, 'close', () => db)
  closeComplete(db)
  assert.equal(existsSync(`${path}-complete`), false)
})
