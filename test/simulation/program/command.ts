/** Runs the simulation as a child process, because it replaces Node's timers and sockets. */
import { execFile } from 'node:child_process'
import { fileURLToPath } from 'node:url'

export const simulate = (...args: string[]) => run('main.js', args)

export const simulateFindings = (...args: string[]) => run('findings/main.js', args)

function run(file: string, args: readonly string[]): Promise<{ code: unknown; output: string }> {
  const main = fileURLToPath(new URL(file, import.meta.url))
  return new Promise((resolve) => {
    execFile(process.execPath, [main, ...args], { maxBuffer: 2 ** 26 }, (error, stdout, stderr) =>
      resolve({ code: error?.code ?? 0, output: stdout + stderr }),
    )
  })
}
