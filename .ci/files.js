/** What a file's place and name say about it, and when it has changed. Paths are relative to the checkout. */
import { readdirSync, statSync } from 'node:fs'

/** The one test of the quick tier that starts the built program. */
const SMOKE_TEST = 'test/smoke.test.ts'

export const isTest = (file) => file.startsWith('test/') && file.endsWith('.test.ts')

/** Such a file starts processes, or takes long. */
export const isSlow = (file) => file.endsWith('.slow.test.ts')

export function tierOf(file) {
  if (file.startsWith('test/system/')) return 'system'
  return isSlow(file) ? 'slow' : 'quick'
}

/** Such a test may not start a process, and so does not need `dist/`. */
export const isInProcess = (file) => isTest(file) && tierOf(file) === 'quick' && file !== SMOKE_TEST

/** These depend on details of Node's HTTP, sockets, descriptors or V8, so the system tier repeats them on the newest Node. */
export const isAlsoOnNewestNode = (file) =>
  /^test\/(core\/proxy\/|http\/|base\/v8\.|run\/watchdog\.)/.test(file)

/** For a file in which the test runner of Node 20 sometimes uses memory that it has freed (AsyncWrap::WeakCallback). */
export const isOnlyOnNewestNode = (file) => file.endsWith('.newest.test.ts')

export const compiledPath = (file) => `build/${file.replace(/\.ts$/, '.js')}`

/**
 * The time of the last change of each file and folder in `paths` and below. It is the ctime, because a file that is
 * moved or restored keeps its old mtime.
 */
export function changeTimes(paths, times = {}) {
  for (const file of paths) {
    const stats = statSync(file, { throwIfNoEntry: false })
    if (stats === undefined) continue
    times[file] = stats.ctimeMs
    if (!stats.isDirectory()) continue
    const names = readdirSync(file).filter(
      (name) => name !== 'node_modules' && !name.startsWith('.'),
    )
    changeTimes(
      names.map((name) => `${file}/${name}`),
      times,
    )
  }
  return times
}
