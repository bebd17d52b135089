import { setTimeout as wait } from 'node:timers/promises'
import { FEW_PER_SECOND, OWNER, type Load } from './load.ts'
import { residentMiBOf, type Programs } from './programs.ts'
import { measure, measurePaced, subjectOf, type Effort, type Subject } from './rounds.ts'
import type { Runtime } from './runtime.ts'
import { startHttpProxy, startNginxWithRedis, startSidecar, type Start } from './servers.ts'

/** What the servers have to do while they are measured. */
export interface Situation {
  readonly load: Load
  /** Whether writes come at a steady pace. Otherwise 50 connections are kept busy. */
  readonly isPaced?: boolean
  /** Adapts the effort to this situation. */
  readonly effort?: (usual: Effort) => Effort
  /** How many scopes the sidecar's store has at the start. */
  readonly marks?: number
  /** Whether idle memory is reported. */
  readonly startsIdle?: boolean
}

export const OWNER_WRITES: Load = { bodyBytes: 128, token: OWNER, scopes: 1 }
export const TAKEOVERS: Load = { ...OWNER_WRITES, token: 'rising', scopes: 1000 }
const MILLION = 1_000_000

export const SITUATIONS = {
  owner: { load: OWNER_WRITES, startsIdle: true },
  takeovers: { load: TAKEOVERS },
  stale: { load: { ...OWNER_WRITES, token: OWNER - 1 } },
  large: { load: { ...OWNER_WRITES, bodyBytes: 1024 * 1024 } },
  pacedOwner: { load: OWNER_WRITES, isPaced: true },
  pacedTakeovers: { load: TAKEOVERS, isPaced: true },
  fewWrites: {
    load: { ...OWNER_WRITES, perSecond: FEW_PER_SECOND },
    isPaced: true,
    // The kernel counts CPU time in steps of 10 ms, so few writes need longer rounds.
    effort: (usual: Effort) => ({ ...usual, seconds: 3 * usual.seconds, pauseSeconds: 0 }),
  },
  million: { load: { ...OWNER_WRITES, scopes: MILLION }, marks: MILLION, startsIdle: true },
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
  const sidecars = onNode(SIDECAR, (runtime) => startSidecar(runtime, { marks }))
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

/** What was measured of a server in a situation. */
export interface Result extends Pick<Subject, 'figures' | 'responses'> {
  readonly situation: SituationName
  readonly server: string
  readonly node: string | undefined
}

/** Measures all servers in one situation. */
export async function compare(
  situation: SituationName,
  programs: Programs,
  runtimes: readonly Runtime[],
  upstreamPort: number,
  usual: Effort,
): Promise<Result[]> {
  const conditions: Situation = SITUATIONS[situation]
  const effort = conditions.effort?.(usual) ?? usual
  const results = []
  const processes = []
  for (const { server, node, start } of contestantsIn(conditions, runtimes)) {
    const started = await start(programs, upstreamPort)
    processes.push(...started.processes)
    results.push({ situation, server, node, ...subjectOf(started, conditions.load) })
  }
  if (conditions.startsIdle === true) await wait(effort.idleSeconds * 1000)
  for (const { figures, pids } of results) figures.idleMiB.push(residentMiBOf(pids))
  if (conditions.isPaced === true) await measurePaced(programs, results, effort)
  else await measure(programs, results, effort)
  await programs.stop(processes)
  return results
}
