/**
 * Measures several servers at once. The speed of a machine drifts within seconds, so the servers take short
 * turns, and a round adds up several turns of each.
 */
import { setTimeout as wait } from 'node:timers/promises'
import { openBusyLoad } from './busy.ts'
import { addResponses, sendPaced, type Load, type Responses, type Sent } from './load.ts'
import { cpuUsOf, residentMiBOf, type Programs } from './programs.ts'
import type { Server } from './servers.ts'

export interface Effort {
  readonly rounds: number
  /** How long each server works in a round. */
  readonly seconds: number
  /** How long each server works first. For some seconds, Node's compilers keep making requests cheaper. */
  readonly warmUpSeconds: number
}

export const TURN_SECONDS = 0.1

export type Figure = 'cpuUs' | 'p50Ms' | 'p99Ms' | 'startMs' | 'idleMiB' | 'loadedMiB'

/** A running server, its load, and what has been measured. */
export interface Subject {
  readonly port: number
  readonly pids: readonly number[]
  readonly load: Load
  /** A value for each round, or one in all. `cpuUs` is for each request, of the server and its store. */
  readonly figures: Readonly<Record<Figure, number[]>>
  readonly responses: Responses
}

export function subjectOf({ port, processes, startMs }: Server, load: Load): Subject {
  const figures = {
    cpuUs: [],
    p50Ms: [],
    p99Ms: [],
    startMs: [startMs],
    idleMiB: [],
    loadedMiB: [],
  }
  return { port, pids: processes.map(({ pid = 0 }) => pid), load, figures, responses: {} }
}

/** Adds the figures and responses of all rounds to the subjects. */
export async function measure(
  programs: Programs,
  subjects: readonly Subject[],
  { rounds, seconds, warmUpSeconds }: Effort,
  isPaced = false,
): Promise<void> {
  const loads = subjects.map(({ port, load }) => openBusyLoad(programs.newFolder(), port, load))
  const paced = subjects.map(({ port, load }) => ({
    send: (forSeconds: number) => sendPaced(port, load, forSeconds),
  }))
  try {
    await takeTurns(loads, warmUpSeconds, TURN_SECONDS)
    for (let round = 0; round < rounds; round++) {
      const before = subjects.map(({ pids }) => cpuUsOf(pids))
      // At a steady pace, a short turn would have too few writes for its new connections.
      const sent = await (isPaced
        ? takeTurns(paced, seconds, seconds)
        : takeTurns(loads, seconds, TURN_SECONDS))
      for (const [i, subject] of subjects.entries()) {
        record(subject, sent[i] ?? [], cpuUsOf(subject.pids) - (before[i] ?? NaN))
      }
    }
  } finally {
    await Promise.all(loads.map((load) => load.close()))
  }
}

async function takeTurns(
  loads: readonly { send(seconds: number): Promise<Sent> }[],
  seconds: number,
  turnSeconds: number,
): Promise<Sent[][]> {
  const sent = loads.map((): Sent[] => [])
  for (let turn = 0; turn < Math.round(seconds / turnSeconds); turn++) {
    for (const [i, load] of loads.entries()) {
      sent[i]?.push(await load.send(turnSeconds))
      // The server finishes the writes that it has, before the next one needs the core.
      await wait(5)
    }
  }
  return sent
}

function record(
  { figures, responses, pids }: Subject,
  turns: readonly Sent[],
  cpuUs: number,
): void {
  for (const turn of turns) addResponses(responses, turn.responses)
  const counts = turns.flatMap((turn) => Object.values(turn.responses))
  figures.cpuUs.push(cpuUs / counts.reduce((sum, count) => sum + count, 0))
  figures.loadedMiB.push(residentMiBOf(pids))
  const sorted = turns.flatMap(({ latenciesMs }) => latenciesMs).sort((a, b) => a - b)
  if (sorted.length === 0) return
  const percentile = (share: number) => sorted[Math.ceil(share * sorted.length) - 1] ?? NaN
  figures.p50Ms.push(percentile(0.5))
  figures.p99Ms.push(percentile(0.99))
}
