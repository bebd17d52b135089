/**
 * Starts the process that ends the command if `run` dies. Most runs never need `watchdog.ts`, and starting Node is
 * slow and takes much memory. So a shell waits in its place.
 */
import { spawn } from 'node:child_process'
import { randomUUID } from 'node:crypto'
import { once } from 'node:events'
import { fileURLToPath } from 'node:url'
import { asError } from '../../../base/errors.ts'
import { RUN_WATCHDOG } from '../../../base/paths.ts'

export interface Watchdog {
  /** Marks the environment of the command's processes. */
  readonly runId: string
  watch(pid: number): void
  close(): Promise<void>
}

/**
 * Its arguments are the command line of `watchdog.ts`. The process id has no newline, so `read` returns only when
 * `run` has ended. `exec` keeps the start time of the process, by which `Processes` looks for the command. If Node or
 * the program has been uninstalled meanwhile, the command still gets SIGTERM.
 */
const WAIT_IN_SHELL = `
trap '' TERM INT HUP QUIT USR1 USR2
echo ready
read -r pid || true
if [ -x "$1" ] && [ -r "$2" ]; then exec "$@" "$pid" >/dev/null; fi
if [ -n "$pid" ]; then kill -s TERM -- "-$pid" || kill -s TERM "$pid"; fi
`

export async function startWatchdog(graceMs: number): Promise<Watchdog> {
  const runId = randomUUID()
  const args = [fileURLToPath(RUN_WATCHDOG), runId, `${graceMs}`]
  const inShell = ['-c', WAIT_IN_SHELL, 'fencing-proxy-watchdog', process.execPath, ...args]
  try {
    return await start(runId, '/bin/sh', inShell)
  } catch {
    // Some images have no shell.
    return start(runId, process.execPath, args)
  }
}

async function start(runId: string, program: string, args: readonly string[]): Promise<Watchdog> {
  const watchdog = spawn(program, args, {
    // It has to survive a SIGKILL to this process's group.
    detached: true,
    stdio: ['pipe', 'pipe', 'ignore'],
    // The command may remove the current folder.
    cwd: '/',
    // If the shell is bash, TMOUT would limit its `read`.
    env: { ...process.env, NODE_OPTIONS: undefined, TMOUT: undefined },
  })
  if (watchdog.pid === undefined) throw asError((await once(watchdog, 'error'))[0])
  const exited = once(watchdog, 'exit')
  const isReady = await Promise.race([
    once(watchdog.stdout, 'data').then(() => true),
    exited.then(() => false),
  ])
  if (!isReady) throw new Error('the watchdog process did not start')
  return {
    runId,
    watch: (pid) => void watchdog.stdin.write(`${pid}`),
    async close() {
      watchdog.kill('SIGKILL')
      await exited
    },
  }
}
