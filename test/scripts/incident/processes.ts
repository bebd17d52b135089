import { fork, spawn, type ChildProcess } from 'node:child_process'
import { once } from 'node:events'
import { fileURLToPath } from 'node:url'

/** Runs a script of this folder with Node. It communicates over IPC. */
export function run(script: string, args: readonly string[] = []): ChildProcess {
  const child = fork(fileURLToPath(new URL(script, import.meta.url)), args, {
    // Without the variables and options of this process: they are not meant for the incident.
    env: { PATH: process.env['PATH'] },
    execArgv: [],
  })
  // Sending to a process that has ended fails. The caller that waits for a response reports that.
  child.on('error', () => undefined)
  return child
}

/** Ends processes, paused ones too, and deletes a folder. */
export interface Guard {
  watch(child: ChildProcess): void
  /** Resolves when all is gone. */
  end(): Promise<void>
}

/**
 * The guard acts when it is told to, or when this process has ended, even by a SIGKILL. It has a process
 * group of its own, so that a Ctrl-C does not end it.
 */
export function startGuard(folder: string): Guard {
  const guard = spawn('sh', ['-c', GUARD, 'sh', folder], {
    detached: true,
    stdio: ['pipe', 'ignore', 'ignore'],
  })
  const ended = once(guard, 'exit')
  return {
    watch(child) {
      if (guard.stdin.writableEnded) child.kill('SIGKILL')
      else guard.stdin.write(`${child.pid}\n`)
    },
    async end() {
      guard.stdin.end()
      await ended
    },
  }
}

/**
 * The last that was started ends first: a worker that outlived the proxy would complain. `kill` returns before the
 * processes have ended, so one of them may still create a file during the first `rm`.
 */
const GUARD = `
while read -r pid; do all="$pid $all"; done
kill -KILL $all
rm -rf "$1" || { sleep 1; rm -rf "$1"; }`
