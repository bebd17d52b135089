/** Runs a step that takes long and prints nothing useful. Standard output stays free for the program's log. */
import { spawn } from 'node:child_process'

const TERMINAL_INTERVAL_MS = 1_000
/** In a pipe, each report is a line of its own. */
const PIPE_INTERVAL_MS = 10_000

/** Shows `title` and the time that has passed. Resolves to whether the command has succeeded, and to its output. */
export async function runWithProgress(title, [program, ...args], options = {}) {
  const { stderr } = process
  const began = performance.now()
  const report = () => {
    const line = `${title} … ${Math.round((performance.now() - began) / 1000)} s`
    stderr.write(stderr.isTTY ? `\r${line}` : `${line}\n`)
  }
  report()
  const timer = setInterval(report, stderr.isTTY ? TERMINAL_INTERVAL_MS : PIPE_INTERVAL_MS)

  const child = spawn(program, args, { ...options, stdio: ['ignore', 'pipe', 'pipe'] })
  let output = ''
  for (const stream of [child.stdout, child.stderr])
    stream.setEncoding('utf8').on('data', (text) => (output += text))
  child.on('error', ({ message }) => (output += `${program} could not be started: ${message}\n`))
  const status = await new Promise((resolve) => child.on('close', resolve))

  clearInterval(timer)
  if (stderr.isTTY) stderr.write('\n')
  return { ok: status === 0, output: output.trimEnd() }
}
