/** Passes the active mutant to the processes that a test starts, and ends them if the test file exits early. */
import { ChildProcess } from 'node:child_process'

const ACTIVE_MUTANT = '__STRYKER_ACTIVE_MUTANT__'

/** `spawn`, `execFile` and `fork` all call this undocumented method. */
interface Spawning {
  spawn: (this: ChildProcess, options: { envPairs: string[] }) => unknown
}

const children: ChildProcess[] = []
const prototype = ChildProcess.prototype as ChildProcess & Spawning
const { spawn } = prototype

prototype.spawn = function (options) {
  const mutant = process.env[ACTIVE_MUTANT]
  if (mutant !== undefined) options.envPairs.push(`${ACTIVE_MUTANT}=${mutant}`)
  children.push(this)
  return spawn.call(this, options)
}

process.once('exit', () => {
  for (const child of children) if (child.pid !== undefined) child.kill('SIGKILL')
})
