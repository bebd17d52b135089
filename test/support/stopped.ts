import { execFileSync } from 'node:child_process'
import { existsSync, readdirSync, readFileSync } from 'node:fs'

/** A process, with its state as the operating system names it: `T` is stopped, `Z` has ended. */
export interface Process {
  readonly pid: number
  readonly group: number
  readonly state: string
}

/** The processes of a group, as they are now. */
export function processesIn(group: number): Process[] {
  return allProcesses().filter((one) => one.group === group)
}

/** Whether the process is there and stopped, with every thread. */
export function isStopped(pid: number): boolean {
  if (!hasProc()) return allProcesses().some((one) => one.pid === pid && one.state === 'T')
  const threads = filesIn(`/proc/${pid}/task`).map((thread) => `/proc/${pid}/task/${thread}/stat`)
  return threads.length > 0 && threads.every((stat) => STILL.includes(readStat(stat)?.state))
}

/**
 * Stopped; or ended; or deep in the kernel (`D`), out of which the way leads to the stop, such as in
 * a vfork whose child was stopped before it became a program of its own.
 */
const STILL: readonly (string | undefined)[] = ['T', 'D', 'Z', 'X', undefined]

/** Where there is no /proc, there is a ps. */
function allProcesses(): Process[] {
  if (!hasProc()) {
    const lines = execFileSync('ps', ['-A', '-o', 'pid=,pgid=,state='], { encoding: 'latin1' })
    return lines.split('\n').map((line) => {
      const [pid, group, state = ''] = line.trim().split(/ +/)
      return { pid: Number(pid), group: Number(group), state: state.charAt(0) }
    })
  }
  return filesIn('/proc').flatMap((name) => {
    const stat = /^[0-9]+$/.test(name) ? readStat(`/proc/${name}/stat`) : undefined
    return stat === undefined ? [] : [{ pid: Number(name), ...stat }]
  })
}

const hasProc = () => existsSync('/proc/self/stat')

/** Reads proc_pid_stat(5). Undefined: it has ended meanwhile. */
function readStat(file: string): { group: number; state: string } | undefined {
  try {
    const stat = readFileSync(file, 'latin1')
    // After the name of the program, which may hold anything.
    const [state = '', , group] = stat.slice(stat.lastIndexOf(')') + 2).split(' ')
    return { group: Number(group), state }
  } catch {
    return undefined
  }
}

function filesIn(folder: string): string[] {
  try {
    return readdirSync(folder)
  } catch {
    return []
  }
}
