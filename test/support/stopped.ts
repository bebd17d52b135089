import { execFileSync } from 'node:child_process'
import { existsSync, readdirSync, readFileSync } from 'node:fs'
import { constants } from 'node:os'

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

/** Whether the process is there, and none of its threads can run before a SIGCONT. */
export function isStopped(pid: number): boolean {
  if (!hasProc()) return allProcesses().some((one) => one.pid === pid && one.state === 'T')
  const states = filesIn(`/proc/${pid}/task`).map(
    (thread) => readStat(`/proc/${pid}/task/${thread}/stat`)?.state ?? 'X',
  )
  if (states.length === 0 || !states.every((state) => 'TDZX'.includes(state))) return false
  // A thread in an uninterruptible wait (`D`) stops only when the wait ends, and a vfork never ends if its
  // child is stopped. But a read from disk is such a wait too, so `D` counts only if a stop is under way.
  return !states.includes('D') || states.includes('T') || isStopPending(pid)
}

function isStopPending(pid: number): boolean {
  const mask = /^ShdPnd:\s*(\w+)$/m.exec(readIfThere(`/proc/${pid}/status`) ?? '')?.[1] ?? '0'
  return (BigInt(`0x${mask}`) & (1n << BigInt(constants.signals.SIGSTOP - 1))) !== 0n
}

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
  const stat = readIfThere(file)
  if (stat === undefined) return undefined
  // After the name of the program, which may hold anything.
  const [state = '', , group] = stat.slice(stat.lastIndexOf(')') + 2).split(' ')
  return { group: Number(group), state }
}

function readIfThere(file: string): string | undefined {
  try {
    return readFileSync(file, 'latin1')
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
