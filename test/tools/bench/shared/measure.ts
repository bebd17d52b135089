import { readFileSync } from 'node:fs'
import type { Fleet } from './fleet.ts'
import { run, type Work } from './work.ts'

/** For each operation. */
export interface Cost {
  readonly proxiesUs: number
  readonly storeUs: number
  readonly transactions: number
  readonly bytes: number
  /** How many operations failed in all. */
  readonly failed: number
}

export interface Effort {
  readonly warmUpSeconds: number
  readonly seconds: number
}

/**
 * The fleets take turns, so that a disturbance meets them all. Their counters also run between their turns,
 * because replicas defer work, such as leaving a scope.
 */
export async function measure(
  work: Work,
  fleets: ReadonlyMap<string, Fleet>,
  turn: number,
  { warmUpSeconds, seconds }: Effort,
): Promise<Map<string, Cost>> {
  const failed = new Map<Fleet, number>()
  let done = 0
  const takeTurns = async (forSeconds: number) => {
    const [first, end] = [done, performance.now() + forSeconds * 1000]
    do {
      for (const fleet of fleets.values())
        failed.set(fleet, (failed.get(fleet) ?? 0) + (await run(work, fleet, done, turn)))
      done += turn
    } while (performance.now() < end)
    return done - first
  }
  await takeTurns(warmUpSeconds)
  const meters = []
  for (const [name, fleet] of fleets) meters.push({ name, fleet, read: await startMeter(fleet) })
  const count = await takeTurns(seconds)
  const costs = new Map<string, Cost>()
  for (const { name, fleet, read } of meters)
    costs.set(name, { ...(await read(count)), failed: failed.get(fleet) ?? 0 })
  return costs
}

/** The returned function tells the cost since now, for each of `count` operations. */
export async function startMeter({ store, pids }: Fleet) {
  const before = {
    ...(await store.counters()),
    proxiesUs: cpuUs(pids),
    storeUs: cpuUs([store.pid]),
  }
  return async (count: number) => {
    const after = {
      proxiesUs: cpuUs(pids),
      storeUs: cpuUs([store.pid]),
      ...(await store.counters()),
    }
    const each = (key: keyof typeof after) => (after[key] - before[key]) / count
    return {
      proxiesUs: each('proxiesUs'),
      storeUs: each('storeUs'),
      transactions: each('transactions'),
      bytes: each('bytes'),
    }
  }
}

/** With threads and children. PostgreSQL's children may end at any time, and then count in their parent. */
function cpuUs(pids: readonly number[]): number {
  let us = 0
  for (const pid of pids) {
    us += cpuUs(readProc(`${pid}/task/${pid}/children`).split(' ').filter(Boolean).map(Number))
    // utime, stime, cutime and cstime, in hundredths of a second (proc(5))
    const fields = readProc(`${pid}/stat`)
      .replace(/^.*\) /, '')
      .split(' ')
      .slice(11, 15)
    for (const ticks of fields) us += Number(ticks) * 10_000
  }
  return us
}

function readProc(file: string): string {
  try {
    return readFileSync(`/proc/${file}`, 'latin1')
  } catch {
    return ''
  }
}
