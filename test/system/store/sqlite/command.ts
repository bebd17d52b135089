/** Runs one command on an SQLite store. As a program, which can be killed, it takes the same arguments. */
import { fileURLToPath } from 'node:url'
import { prune } from '../../../../src/stores/prune.ts'
import { reset } from '../../../../src/stores/reset.ts'
import { restore } from '../../../../src/stores/sqlite/restore.ts'
import { resumeFile } from '../../../../src/stores/sqlite/resume.ts'
import { SqliteStore } from '../../../../src/stores/sqlite/sqlite.ts'
import { QUIET, token } from '../../../support/stores/session.ts'

export const COMMAND = fileURLToPath(import.meta.url)

const ignore = () => undefined

export async function runCommand([
  command,
  path = '',
  backup = '',
]: readonly string[]): Promise<void> {
  if (command === 'restore' || command === 'restore-generation') {
    await restore(backup, path, command === 'restore' ? 'current' : 1n, 0, ignore)
    return
  }
  if (command === 'resume') {
    await resumeFile({ path, create: true, generation: 1n, silenceMs: 0 }, ignore)
    return
  }
  const store = await SqliteStore.open({ path, create: true }, QUIET)
  try {
    if (command === 'prune') {
      const pruning = prune(store.maintenance, { prefix: '/jobs/', unusedForMs: -1, dryRun: false })
      while ((await pruning.next()).done !== true);
    } else if (command === 'reset') {
      const request = { by: 'root', lastGrant: undefined, areLeasesOn: false, settleMs: 0 }
      await reset(store, { ...request, scope: '/wrong', to: token('42') }, ignore)
    }
  } finally {
    await store.close()
  }
}

if (process.argv[1] === COMMAND) await runCommand(process.argv.slice(2))
