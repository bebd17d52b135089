import { execFileSync, spawn, type ChildProcess } from 'node:child_process'
import { once } from 'node:events'
import { closeSync, mkdirSync, mkdtempSync, openSync, readFileSync, rmSync } from 'node:fs'
import path from 'node:path'

/** The load and its upstream share one core. What is measured has the other for itself. */
export const CORES = { load: '0', proxy: '1' } as const
export type Core = keyof typeof CORES

/** Without the settings of a proxy that this environment may have. */
export const ENV = { PATH: process.env['PATH'], NODE_ENV: 'production' }

/** The programs of a run, and their files. `close` removes both. */
export class Programs {
  readonly folder: string
  readonly #running = new Set<ChildProcess>()

  /** `parent` must be on a real disk, since takeovers wait for it. */
  constructor(parent: string) {
    mkdirSync(parent, { recursive: true })
    this.folder = mkdtempSync(path.join(parent, 'run-'))
    process.once('exit', this.#clear)
  }

  newFolder(): string {
    return mkdtempSync(path.join(this.folder, 'part-'))
  }

  /** Starts a program. Its output goes to a file, like a service's log. */
  start(core: Core, command: string, ...args: readonly (string | number)[]): ChildProcess {
    const log = openSync(path.join(this.newFolder(), 'log'), 'w')
    const child = spawn('taskset', ['-c', CORES[core], command, ...args.map(String)], {
      stdio: ['ignore', log, 'inherit'],
      env: ENV,
    })
    closeSync(log)
    this.#running.add(child)
    return child
  }

  async stop(children: readonly ChildProcess[]): Promise<void> {
    for (const child of children) {
      this.#running.delete(child)
      if (child.exitCode !== null || child.signalCode !== null) continue
      child.kill('SIGTERM')
      await once(child, 'exit')
    }
  }

  async close(): Promise<void> {
    await this.stop([...this.#running])
    this.#clear()
    process.off('exit', this.#clear)
  }

  readonly #clear = (): void => {
    for (const child of this.#running) child.kill('SIGKILL')
    rmSync(this.folder, { recursive: true, force: true, maxRetries: 5 })
  }
}

/** Keeps this process, which sends a part of the load, away from what it measures. */
export function pinThisProcess(cores: string = CORES.load): void {
  execFileSync('taskset', ['-a', '-p', '-c', cores, String(process.pid)])
}

/** The kernel counts CPU time in hundredths of a second (proc(5)). */
const TICK_US = 10_000

/** The CPU time of these processes with their threads and children, those that have ended included. */
export function cpuUsOf(pids: readonly number[]): number {
  let ticks = 0
  for (const pid of pids.flatMap(withChildren)) {
    const stat = readFileSync(`/proc/${pid}/stat`, 'latin1')
    // The program's name may contain spaces and parentheses. Only numbers follow it.
    const fields = stat.slice(stat.lastIndexOf(')') + 2).split(' ')
    // utime, stime, cutime and cstime
    for (const field of fields.slice(11, 15)) ticks += Number(field)
  }
  return ticks * TICK_US
}

/** The resident memory of these processes and their children. What a process shares with its children counts once. */
export function residentMiBOf(pids: readonly number[]): number {
  let kib = 0
  for (const pid of pids) {
    const family = withChildren(pid).map((one) => readFileSync(`/proc/${one}/status`, 'latin1'))
    const each = (field: string) =>
      family.map((status) => Number(new RegExp(`^${field}:\\s+(\\d+) kB`, 'm').exec(status)?.[1]))
    kib += each('RssAnon').reduce((sum, own) => sum + own, 0)
    kib += Math.max(...each('RssFile')) + Math.max(...each('RssShmem'))
  }
  return kib / 1024
}

function withChildren(pid: number): number[] {
  const children = readFileSync(`/proc/${pid}/task/${pid}/children`, 'latin1')
  return [pid, ...children.split(' ').filter(Boolean).map(Number).flatMap(withChildren)]
}

/**
 * Watches how much CPU time others take: programs that this process has not started, and other virtual
 * machines on the same hardware. The returned function tells it as a share of one core since the start.
 */
export function watchOthers(): () => number {
  const begun = performance.now()
  const others = () => busyUs() - cpuUsOf([process.pid])
  const before = others()
  return () => Math.max(0, others() - before) / (performance.now() - begun) / 1000
}

/** The time for which any core was busy, for whomever (proc(5)). */
function busyUs(): number {
  const [line = ''] = readFileSync('/proc/stat', 'latin1').split('\n')
  const [user = 0, nice = 0, system = 0, , , irq = 0, softirq = 0, steal = 0] = line
    .split(/\s+/)
    .slice(1)
    .map(Number)
  return (user + nice + system + irq + softirq + steal) * TICK_US
}
