/**
 * A program that creates and drops each kind of native object of better-sqlite3, here and in a thread, while V8 collects
 * garbage. It prints how many of them are left. With the argument `bare`, it does not call `retain`.
 */
import { once } from 'node:events'
import { join } from 'node:path'
import { setImmediate } from 'node:timers/promises'
import { fileURLToPath } from 'node:url'
import { isMainThread, Worker } from 'node:worker_threads'
import Database from 'better-sqlite3'
import { retain } from '../../../../src/base/sqlite-objects.ts'

export const GARBAGE = fileURLToPath(import.meta.url)

const ROUNDS = 20

/** Allocates in optimized code, from which V8 collects without a context. */
export function allocate(): void {
  const filler: number[][] = []
  for (let i = 0; i < 5_000; i++) filler[i % 500] = new Array<number>(500)
}

async function makeGarbage(backup: string, isBare: boolean): Promise<number> {
  // eslint-disable-next-line no-restricted-syntax -- The bare one must abort.
  const open = () => (isBare ? new Database(':memory:') : retain(new Database(':memory:')))
  const lasting = open()
  const made: WeakRef<object>[] = []
  for (let round = 0; round < ROUNDS; round++) {
    for (let i = 0; i < 50; i++) {
      const db = open()
      db.pragma('user_version')
      db.transaction(() => db.exec('CREATE TABLE marks (mark)'))()
      Array.from(db.prepare('SELECT 1').iterate())
      db.close()
      made.push(new WeakRef(lasting.prepare('SELECT 1')))
    }
    await lasting.backup(backup)
    await setImmediate()
    allocate()
  }
  return made.filter((reference) => reference.deref() !== undefined).length
}

if (process.argv[1] === GARBAGE) {
  const [folder = '', mode] = process.argv.slice(2)
  const left = await makeGarbage(join(folder, `backup-${isMainThread}`), mode === 'bare')
  process.stdout.write(`${left}\n`)
  if (isMainThread) await once(new Worker(GARBAGE, { argv: process.argv.slice(2) }), 'exit')
}
