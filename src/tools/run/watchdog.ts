/**
 * Starts the process that ends the command if `run` dies. Most runs never need
 * `watchdog-program.ts`, and Node starts slowly and takes much memory. So a shell does the waiting,
 * and starts that program only when it is needed.
 *
 * The run's id reaches the watchdog through a pipe. Every user can read a process's arguments, and
 * could use the id to pass for a process of the command. In its environment, the id would make the
 * watchdog itself pass for one.
 */
import { spawn } from 'node:child_process'
import { randomUUID } from 'node:crypto'
import { once } from 'node:events'
import { fileURLToPath } from 'node:url'
import { asError } from '../../base/errors.ts'
import { RUN_WATCHDOG } from '../../base/paths.ts'

export interface Watchdog {
  /** An id in the command's environment, by which its processes are recognized. */
  readonly runId: string
  watch(pid: number): void
  close(): Promise<void>
}

/**
 * Returns the shell script that waits for `run` to die. The script's arguments are the command line
 * of `watchdog-program.ts`.
 */
function waitInShell(graceMs: number): string {
  return `
    trap '' TERM INT HUP QUIT USR1 USR2
    echo ready
    # The input has no newline, so this returns only when "run" has ended.
    read -r id pid || true
    # A signal can end Node while it starts.
    for attempt in 1 2 3; do echo "$id $pid" | "$@" $$ >/dev/null && exit; done

    # Node or the program has been uninstalled. The shell can reach only the command and its process group.
    [ -n "$pid" ] || exit
    if kill -0 "-$pid"; then target=-$pid; else target=$pid; fi
    kill -TERM "$target" && kill -CONT "$target" || exit
    seconds=${Math.ceil(graceMs / 1000)}
    while [ "$seconds" -gt 0 ]; do
      sleep 1
      kill -0 "$target" || exit
      seconds=$((seconds - 1))
    done
    kill -KILL "$target"`
}

export async function startWatchdog(graceMs: number): Promise<Watchdog> {
  const args = [fileURLToPath(RUN_WATCHDOG), `${graceMs}`]
  const inShell = ['-c', waitInShell(graceMs), 'fencing-proxy-watchdog', process.execPath, ...args]
  try {
    return await start('/bin/sh', inShell)
  } catch {
    // Some images have no shell.
    return start(process.execPath, args)
  }
}

async function start(program: string, args: readonly string[]): Promise<Watchdog> {
  const watchdog = spawn(program, args, {
    // The watchdog has to survive a SIGKILL to this process's group.
    detached: true,
    stdio: ['pipe', 'pipe', 'ignore'],
    // The command may remove the current folder.
    cwd: '/',
    // If the shell is bash, TMOUT would limit its `read`.
    env: { ...process.env, NODE_OPTIONS: undefined, TMOUT: undefined },
  })
  if (watchdog.pid === undefined) throw asError((await once(watchdog, 'error'))[0])
  // A watchdog that has been killed must not crash the run.
  watchdog.stdin.on('error', () => undefined)
  const exited = once(watchdog, 'exit')
  const isReady = await Promise.race([
    once(watchdog.stdout, 'data').then(() => true),
    exited.then(() => false),
  ])
  if (!isReady) throw new Error('the watchdog process did not start')
  const runId = randomUUID()
  watchdog.stdin.write(`${runId} `)
  return {
    runId,
    watch: (pid) => void watchdog.stdin.write(`${pid}`),
    async close() {
      watchdog.kill('SIGKILL')
      await exited
    },
  }
}
