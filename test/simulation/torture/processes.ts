import { fork, spawn, type ChildProcess } from 'node:child_process'
import { randomInt } from 'node:crypto'
import { mkdtempSync, openSync, readFileSync, rmSync } from 'node:fs'
import { constants, setPriority, tmpdir } from 'node:os'
import path from 'node:path'
import { fileURLToPath } from 'node:url'
import { canListenOn, reserve } from '../../support/free-port.ts'
import { holdsWithin } from '../../support/poll.ts'

/** Everything that must not outlive this program. */
const children = new Set<ChildProcess>()
const removals = new Set<() => void>()

// This runs however the program ends: after a failure, a violation or Ctrl-C.
process.on('exit', () => {
  // SIGKILL also ends a process that is stopped.
  for (const child of children) child.kill('SIGKILL')
  for (const remove of removals) remove()
})

/** Calls `remove` at the end, unless `cleanUp` did so before. */
export function cleanUpAtExit(remove: () => void): void {
  removals.add(remove)
}

export function cleanUp(remove: () => void): void {
  removals.delete(remove)
  remove()
}

export interface Folder {
  readonly path: string
  remove(): void
  /** Keeps the folder after the end, so that somebody can look into it. */
  keep(): void
}

export function createFolder(): Folder {
  const folder = mkdtempSync(path.join(tmpdir(), 'fencing-torture-'))
  const remove = () => rmSync(folder, { recursive: true, force: true, maxRetries: 5 })
  cleanUpAtExit(remove)
  return { path: folder, remove: () => cleanUp(remove), keep: () => void removals.delete(remove) }
}

/**
 * Runs a program of this folder that sends messages. Calls `failed` if it ends unexpectedly. `outlives`: it
 * has something to clean up, and ends by itself after this program.
 */
export function startPart(
  script: string,
  args: readonly string[],
  failed: (error: Error) => void,
  outlives = false,
): ChildProcess {
  const file = fileURLToPath(new URL(script, import.meta.url))
  const child = fork(file, args, { stdio: ['ignore', 'inherit', 'inherit', 'ipc'], execArgv: [] })
  child.once('exit', (code) => {
    // Not null, as after a SIGKILL, and not in order.
    if (code !== null && code !== 0) failed(new Error(`${script} failed; it said why above`))
  })
  return outlives ? child.on('error', () => undefined) : watched(child)
}

/** Runs a program whose output goes to a file. It gets the descriptor `socket` as from systemd. */
export function startProgram(
  script: string,
  args: readonly string[],
  env: NodeJS.ProcessEnv,
  output: string,
  socket?: number,
): ChildProcess {
  const file = fileURLToPath(new URL(script, import.meta.url))
  const out = openSync(output, 'a')
  if (socket === undefined)
    return watched(spawn(process.execPath, [file, ...args], { stdio: ['ignore', out, out], env }))
  const command = [
    '-c',
    'LISTEN_PID=$$ LISTEN_FDS=1 exec "$0" "$@"',
    process.execPath,
    file,
    ...args,
  ]
  return watched(spawn('sh', command, { stdio: ['ignore', out, out, socket], env }))
}

/** Makes the process end with this program. */
export function watched<Child extends ChildProcess>(child: Child): Child {
  children.add(child)
  child.once('exit', () => children.delete(child))
  // The process may have just ended. Then the message is lost, and that is fine.
  child.on('error', () => undefined)
  return child
}

/** Raises the priority of a new process, if the system allows that. It usually requires root. */
export function prioritize({ pid }: ChildProcess): void {
  try {
    if (pid !== undefined) setPriority(pid, constants.priority.PRIORITY_ABOVE_NORMAL)
  } catch {
    // The process keeps the normal priority, which is enough on a quiet machine.
  }
}

export function isRunning({ exitCode, signalCode }: ChildProcess): boolean {
  return exitCode === null && signalCode === null
}

export async function endedWithin(child: ChildProcess, limitMs: number): Promise<boolean> {
  return holdsWithin(limitMs, () => !isRunning(child))
}

export async function kill(child: ChildProcess): Promise<void> {
  child.kill('SIGKILL')
  await endedWithin(child, 10_000)
}

/**
 * Reserves a port until this process ends, even while nobody listens on it. The port is outside the
 * range that the system takes for connections. It shares the lock of `freePort`, so no other test or run
 * takes the port during a fault. So the port does not depend on the seed.
 */
export async function reservePort(): Promise<number> {
  const [firstGiven = 0] = rangeOfConnections()
  const end = firstGiven > 20_000 ? firstGiven : 32_768
  for (;;) {
    const port = randomInt(end - 12_000, end)
    if ((await reserve(port)) && (await canListenOn(port))) return port
  }
}

function rangeOfConnections(): number[] {
  try {
    return readFileSync('/proc/sys/net/ipv4/ip_local_port_range', 'utf8').split(/\s+/).map(Number)
  } catch {
    return []
  }
}
