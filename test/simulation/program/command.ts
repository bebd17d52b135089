/** Runs the simulation as a child process, because it replaces Node's timers and sockets. */
import { execFile } from 'node:child_process'
import { fileURLToPath } from 'node:url'
import { exitCodeIn } from '../../support/exit-code.ts'

/** The full run of the tests exceeds this if finished histories stay in memory. */
const HEAP_LIMIT = '--max-old-space-size=192'

export const simulate = (...args: string[]) => run([HEAP_LIMIT, pathOf('main.js'), ...args])

export const simulateFindings = (...args: string[]) => run([pathOf('findings/main.js'), ...args])

const pathOf = (file: string) => fileURLToPath(new URL(file, import.meta.url))

function run(args: readonly string[]): Promise<{ code: number; output: string }> {
  return new Promise((resolve) => {
    execFile(process.execPath, args, { maxBuffer: 2 ** 26 }, (error, stdout, stderr) =>
      resolve({ code: exitCodeIn(error), output: stdout + stderr }),
    )
  })
}
