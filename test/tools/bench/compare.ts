import { setTimeout as wait } from 'node:timers/promises'
import { OWNER, sendBusy, sendPaced, type Responses, type Load } from './load.ts'
import { cpuUsOf, residentMiBOf, type Programs } from './programs.ts'
import type { Runtime } from './runtime.ts'
import { startHttpProxy, startNginxWithRedis, startSidecar, type Start } from './servers.ts'

/** What the servers have to do while they are measured. */
export interface Situation {
  readonly load: Load
  /** Whether writes come at a steady pace. Otherwise 50 connections are kept busy. */
  readonly isPaced?: boolean
  /** How many scopes the sidecar's store has at the start. */
  readonly marks?: number
}

const OWNER_WRITES: Load = { bodyBytes: 128, token: OWNER, scopes: 1 }
const TAKEOVERS: Load = { ...OWNER_WRITES, token: 'rising', scopes: 1000 }
const MILLION = 1_000_000

export const SITUATIONS = {
  owner: { load: OWNER_WRITES },
  takeovers: { load: TAKEOVERS },
  stale: { load: { ...OWNER_WRITES, token: OWNER - 1 } },
  large: { load: { ...OWNER_WRITES, bodyBytes: 1024 * 1024 } },
  pacedOwner: { load: OWNER_WRITES, isPaced: true },
  pacedTakeovers: { load: TAKEOVERS, isPaced: true },
  million: { load: { ...OWNER_WRITES, scopes: MILLION }, marks: MILLION },
} satisfies Record<string, Situation>

export type SituationName = keyof typeof SITUATIONS

export const DIRECT = 'no proxy'
export const HTTP_PROXY = 'http-proxy'
export const NGINX = 'nginx + Lua + Redis'
export const SIDECAR = 'fencing-proxy'

interface Contestant {
  readonly server: string
  /** The version of Node.js that it runs on; undefined if it runs on none. */
  readonly node: string | undefined
  readonly start: Start
}

function contestantsIn({ isPaced, marks }: Situation, runtimes: readonly Runtime[]): Contestant[] {
  const onNode = (server: string, start: (runtime: Runtime) => Start) =>
    runtimes.map((runtime) => ({ server, node: runtime.version, start: start(runtime) }))
  const sidecars = onNode(SIDECAR, (runtime) => startSidecar(runtime, marks))
  // The others keep no marks that could make them slower.
  if (marks !== undefined) return sidecars
  const direct: Start = (_, port) => Promise.resolve({ port, processes: [], startMs: 0 })
  return [
    ...(isPaced ? [{ server: DIRECT, node: undefined, start: direct }] : []),
    ...onNode(HTTP_PROXY, startHttpProxy),
    { server: NGINX, node: undefined, start: startNginxWithRedis },
    ...sidecars,
  ]
}

export type Figure = 'cpuUs' | 'p50Ms' | 'p99Ms' | 'startMs' | 'idleMiB' | 'loadedMiB'

/** What was measured of a server in a situation. */
export interface Result {
  readonly situation: SituationName
  readonly server: string
  readonly node: string | undefined
  /** A value for each round, or one in all. `cpuUs` is for each request, of the server and its store. */
  readonly figures: Readonly<Record<Figure, number[]>>
  readonly responses: Responses
}

export interface Effort {
  readonly rounds: number
  readonly seconds: number
  /**
   * How long each server works before it is measured. After the start, Node's compilers make each request cheaper
   * for a while. With 50 connections that is over after 2 to 4 s.
   */
  readonly warmUpSeconds: number
}

/** Node gives back what it needed for its start once it has been idle for some seconds. */
const SETTLE_MS = 20_000

/** Measures all servers in one situation. They take turns, so that a disturbance affects all of them. */
export async function compare(
  situation: SituationName,
  programs: Programs,
  runtimes: readonly Runtime[],
  upstreamPort: number,
  { rounds, seconds, warmUpSeconds }: Effort,
): Promise<Result[]> {
  const conditions: Situation = SITUATIONS[situation]
  const { load, isPaced } = conditions
  const folder = programs.newFolder()
  const opened = []
  for (const { server, node, start } of contestantsIn(conditions, runtimes)) {
    const { port, processes, startMs } = await start(programs, upstreamPort)
    const figures = { cpuUs: [], p50Ms: [], p99Ms: [], startMs: [startMs], idleMiB: [], loadedMiB: [] } // prettier-ignore
    const result: Result = { situation, server, node, figures, responses: {} }
    opened.push({ result, port, processes, pids: processes.map(({ pid = 0 }) => pid) })
  }
  await wait(SETTLE_MS)
  for (const { result, pids } of opened) result.figures.idleMiB.push(residentMiBOf(pids))

  for (const { port } of opened) await sendBusy(folder, port, load, warmUpSeconds)
  const send = (port: number, forSeconds: number) =>
    isPaced ? sendPaced(port, load, forSeconds) : sendBusy(folder, port, load, forSeconds)
  for (let round = 0; round < rounds; round++) {
    for (const { result, port, pids } of opened) {
      // The start does not count. The server was idle while the others had their turns, so Node has shrunk its
      // young generation.
      await send(port, 1)
      const before = cpuUsOf(pids)
      // Twice as long at a steady pace, to have enough slow writes for p99.
      const { responses, latenciesMs } = await send(port, isPaced ? 2 * seconds : seconds)
      const { cpuUs, loadedMiB, p50Ms, p99Ms } = result.figures
      const total = Object.values(responses).reduce((sum, count) => sum + count, 0)
      cpuUs.push((cpuUsOf(pids) - before) / total)
      loadedMiB.push(residentMiBOf(pids))
      if (isPaced) p50Ms.push(percentile(latenciesMs, 0.5))
      if (isPaced) p99Ms.push(percentile(latenciesMs, 0.99))
      for (const [response, count] of Object.entries(responses)) {
        result.responses[response] = (result.responses[response] ?? 0) + count
      }
    }
  }
  await programs.stop(opened.flatMap(({ processes }) => processes))
  return opened.map(({ result }) => result)
}

function percentile(sorted: readonly number[], share: number): number {
  return sorted[Math.ceil(share * sorted.length) - 1] ?? NaN
}
