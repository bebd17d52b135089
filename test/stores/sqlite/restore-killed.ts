import fs from 'node:fs'
import { syncBuiltinESMExports } from 'node:module'

/**
 * Restores a store, and dies before it gives the so-manieth file its name. The arguments are the backup, the
 * store and that number. Exits with 0 if it comes to an end before.
 */

const [file = '', path = '', count = ''] = process.argv.slice(2)
let left = Number(count)

function dying<Args extends unknown[], Result>(change: (...args: Args) => Result) {
  return (...args: Args): Result => {
    if (--left === 0) process.kill(process.pid, 'SIGKILL')
    return change(...args)
  }
}

const { copyFileSync, linkSync, renameSync } = fs
Object.assign(fs, {
  copyFileSync: dying(copyFileSync),
  linkSync: dying(linkSync),
  renameSync: dying(renameSync),
})
syncBuiltinESMExports()
const { restore } = await import('../../../src/stores/sqlite/restore.ts')
await restore(file, path, 'current', 0, () => undefined)
