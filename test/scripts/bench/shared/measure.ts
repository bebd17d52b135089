import { readFileSync } from 'node:fs'
import type { Fleet } from './fleet.ts'
import { run, type Work } from './work.ts'

/** For each operation. */
export interface Cost {
  readonly proxiesUs: number
  readonly storeUs: number
  /** The CPU time of proxies and store together, in each round. */
  readonly roundsUs: readonly number[]
  readonly transactions: number
  /** How many operations failed in all. */
  readonly failed: number
  /** False if it was still getting cheaper when the warm-up ended. */
  readonly isSteady: boolean
}

/** In one round, each fleet takes a turn for every three of its replicas. */
export interface Effort {
  /** The operations in one turn. */
  readonly turn: number
  /** The warm-up compares windows of so many rounds. */
  readonly window: number
  readonly maxWindows: number
  /** The rounds that count. */
  readonly measured: number
}

/** A fleet is steady when neither of its last two windows was this much cheaper than all before. */
export const STEADY = 0.03

/**
 * The fleets take turns, so that a disturbance meets them all. They do so during the warm-up too, because a
 * process that was idle for minutes is slow again. Their counters also run between their turns, because
 * replicas defer work, such as leaving a scope.
 */
export async function measure(
  work: Work,
  fleets: ReadonlyMap<string, Fleet>,
  effort: Effort,
): Promise<Map<string, Cost>> {
  const loads = [...fleets].map(([name, fleet]): Load => {
    return { name, fleet, done: 0, failed: 0, windows: [], isSteady: false }
  })
  /** Returns the cost of each operation in these rounds. */
  async function runRounds(rounds: number) {
    const meters = await Promise.all(
      loads.map(async (load) => ({ load, meter: await startMeter(load) })),
    )
    for (let round = 0; round < rounds; round++) {
      for (const load of loads) {
        const count = effort.turn * Math.max(1, Math.round(load.fleet.pids.length / 3))
        load.failed += await run(work, load.fleet, load.done, count)
        load.done += count
      }
      for (const { meter } of meters) meter.endRound()
    }
    return Promise.all(meters.map(async ({ load, meter }) => ({ load, cost: await meter.read() })))
  }

  const isWarming = () => loads.some(({ isSteady }) => !isSteady)
  for (let window = 0; window < effort.maxWindows && isWarming(); window++) {
    for (const { load, cost } of await runRounds(effort.window)) {
      load.windows.push(cost.proxiesUs)
      load.isSteady ||= hasStoppedFalling(load.windows)
    }
  }
  const results = await runRounds(effort.measured)
  return new Map(
    results.map(({ load: { name, failed, isSteady }, cost }) => [
      name,
      { ...cost, failed, isSteady },
    ]),
  )
}

interface Load {
  readonly name: string
  readonly fleet: Fleet
  /** The proxies' CPU time for each operation, in each window of the warm-up. */
  readonly windows: number[]
  done: number
  failed: number
  isSteady: boolean
}

function hasStoppedFalling(windows: readonly number[]): boolean {
  const least = Math.min(...windows.slice(0, -2))
  return windows.slice(-2).every((cost) => cost > least * (1 - STEADY))
}

/** Measures the cost of each operation from now on. */
async function startMeter(load: Load) {
  const { store, pids } = load.fleet
  const progress = () => ({ done: load.done, proxiesUs: cpuUs(pids), storeUs: cpuUs([store.pid]) })
  const before = { transactions: await store.transactions(), ...progress() }
  const roundsUs: number[] = []
  let last: ReturnType<typeof progress> = before
  return {
    endRound() {
      const now = progress()
      const us = now.proxiesUs - last.proxiesUs + (now.storeUs - last.storeUs)
      roundsUs.push(us / (now.done - last.done))
      last = now
    },
    async read() {
      const after = { ...last, transactions: await store.transactions() }
      const each = (key: keyof typeof after) =>
        (after[key] - before[key]) / (after.done - before.done)
      return {
        proxiesUs: each('proxiesUs'),
        storeUs: each('storeUs'),
        roundsUs,
        transactions: each('transactions'),
      }
    },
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
