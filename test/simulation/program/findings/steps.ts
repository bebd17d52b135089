/** Draws a sequence of steps. Any part of it is a valid sequence too, so a failing one can be shortened. */
import type { Random } from '../../../support/simulation/random.ts'
import { DAY, HOUR, MINUTE, SECOND, type Answer } from './site.ts'

/** What a reload can change. */
export interface Settings {
  readonly observesJobs: boolean
  /** `/v2/jobs` has a route. */
  readonly hasV2: boolean
  /** An index of `API_PORTS`. */
  readonly upstream: 0 | 1
  /** `responseTimeout` is long enough for every write. */
  readonly isPatient: boolean
  /** It has no effect on any write. */
  readonly idleTimeout: '75s' | '80s'
}

export interface Sequence {
  readonly replicas: number
  /** A last route with `declare` covers every path. */
  readonly hasCatchAll: boolean
  readonly hasSettle: boolean
  readonly observesJobs: boolean
  /** The proxy has `--observe`. */
  readonly observesAll: boolean
  readonly steps: readonly Step[]
}

/**
 * - `owner`: has the newest token. `successor` first takes a newer one.
 * - `former`: repeats an older token.
 * - `reset`: has rising tokens far below the mark, as after a reset of the lock service.
 * - `tokenless`: a worker that omits its token.
 * - `misnamed`: a worker that declares a name that is not allowed.
 * - `scanner`: has no token, and an address and paths that no worker has.
 * - `invalid`: a worker whose request is not valid HTTP.
 * - `reader`: sends GET.
 */
export type Who =
  | 'owner'
  | 'successor'
  | 'former'
  | 'reset'
  | 'tokenless'
  | 'misnamed'
  | 'scanner'
  | 'invalid'
  | 'reader'

export type Place = '/jobs' | '/reports' | '/v2/jobs' | '/other' | '/tasks'

/** The workers of `/tasks` declare these. The last fits a pattern, and the others are listed. */
export const NAMES = ['report', 'backup', 'batch-1'] as const

export interface Requests {
  readonly kind: 'requests'
  readonly who: Who
  readonly to: Place
  /** For `/tasks`. Default: the first. */
  readonly name?: (typeof NAMES)[number] | undefined
  readonly count: number
  readonly answer: Answer | 'down'
  /** Without it, they go to all replicas in turn. */
  readonly replica?: number | undefined
  readonly gapMs?: number | undefined
  /** Every so many, and before the first and after the last, the owner writes with success. */
  readonly ownerEvery?: number | undefined
  /** Each request has a path, or a sender, of its own. */
  readonly varies?: 'path' | 'sender' | undefined
}

export type Step =
  | Requests
  | { readonly kind: 'wait'; readonly ms: number }
  | { readonly kind: 'reload'; readonly change: Partial<Settings> }
  /** `leave` stops a replica, unless it is the last. The next `stop` or `kill` of it starts it again. */
  | { readonly kind: 'restart'; readonly how: 'stop' | 'kill' | 'leave'; readonly replica: number }

const EPISODES = 5

export function drawSequence(random: Random): Sequence {
  const replicas = random.pick([1, 1, 2, 3])
  const first = random.chance(0.85) ? [success('/jobs', 2), success('/reports', 1)] : []
  const episodes = Array.from({ length: EPISODES }, () =>
    drawEpisode(random, replicas, drawTroubles(random, replicas)),
  )
  const setup = {
    replicas,
    hasCatchAll: random.chance(0.3),
    // Replicas must have it.
    hasSettle: random.chance(0.3),
    observesJobs: random.chance(0.15),
    observesAll: random.chance(0.12),
  }
  const ofNames = drawEpisode(random, replicas, drawTasks(random, replicas))
  episodes.splice(random.between(0, EPISODES), 0, ofNames)
  return { ...setup, steps: [...first, ...episodes.flat()] }
}

function success(to: Place, count: number): Requests {
  return { kind: 'requests', who: 'owner', to, count, answer: 200 }
}

/** Troubles, then events that must not hide them, then perhaps their end. Independent steps would seldom be calm. */
function drawEpisode(random: Random, replicas: number, troubles: readonly Requests[]): Step[] {
  const events = some(random, [0, 1, 1, 2], () => drawEvent(random, replicas))
  const wait = (ms: number): Step => ({ kind: 'wait', ms })
  const reload = (change: Partial<Settings>): Step => ({ kind: 'reload', change })
  const places = [...new Set(troubles.map(({ to }) => to))].filter((to) => to !== '/other')
  const remedies = { hasV2: true, isPatient: true, observesJobs: false }
  const ending = random.pick<Step[]>([
    [],
    [wait(25 * HOUR + 40 * MINUTE), drawEvent(random, replicas), wait(30 * MINUTE)],
    [wait(random.pick([27 * HOUR, 27 * HOUR, 3 * DAY, 9 * DAY])), drawEvent(random, replicas)],
    places.flatMap((to) =>
      to === '/tasks' ? NAMES.map((name) => ({ ...success(to, 60), name })) : success(to, 60),
    ),
    [reload(remedies), success('/jobs', 1), success('/v2/jobs', 1)],
  ])
  return [...troubles, ...events, ...ending, ...some(random, [0, 1], () => success('/jobs', 1))]
}

function some<T>(random: Random, counts: [number, ...number[]], draw: () => T): T[] {
  return Array.from({ length: random.pick(counts) }, draw)
}

function drawTroubles(random: Random, replicas: number): Requests[] {
  if (random.chance(0.1)) return drawFlood(random)
  return some(random, [1, 1, 1, 2, 3], () => drawRequests(random, replicas))
}

/** More paths or senders than the records list, of which a new route would cover only the last few. */
function drawFlood(random: Random): Requests[] {
  const who = random.pick(['owner', 'tokenless'] as const)
  const varies = random.pick(['path', 'sender'] as const)
  return [
    { ...success('/other', 130), who, varies },
    { ...success('/v2/jobs', 3), who, varies },
  ]
}

/** One name has troubles, and perhaps a success before them. Then another name makes their route work. */
function drawTasks(random: Random, replicas: number): Requests[] {
  const name = random.pick(['backup', 'backup', 'batch-1'] as const)
  const trouble = random.pick<Partial<Requests>>([
    { answer: random.pick([401, 404, 500, 503, 'reset', 'down']) },
    { answer: random.pick([401, 500]), count: 30, ownerEvery: 14 },
    { who: 'former', count: 30, ownerEvery: random.pick([1, 10]) },
    { who: 'reset', count: 70 },
    { who: random.pick(['misnamed', 'misnamed', 'tokenless']) },
    { who: 'misnamed', count: 25, varies: 'path' },
    { answer: random.pick([401, 500, 'down']), gapMs: MINUTE },
    { who: 'former', gapMs: random.pick([undefined, 2 * MINUTE]) },
  ])
  const replica = () => random.pick([undefined, random.between(0, replicas - 1)])
  const count = random.pick([3, 12, 30, 30])
  return [
    ...(random.chance(0.5) ? [{ ...success('/tasks', 2), name }] : []),
    { ...success('/tasks', count), replica: replica(), ...trouble, to: '/tasks', name },
    { ...success('/tasks', random.pick([10, 60])), replica: replica() },
  ]
}

function drawRequests(random: Random, replicas: number): Requests {
  const to = random.pick<Place>(['/jobs', '/jobs', '/reports', '/v2/jobs'])
  const count = random.pick([1, 3, 12, 30, 30])
  const many = { count: random.pick([25, 130]), varies: random.pick(['path', 'sender'] as const) }
  const requests = random.pick<Partial<Requests>>([
    { who: random.pick(['owner', 'successor']) },
    { answer: random.pick([401, 404, 409]) },
    { answer: random.pick([401, 500]), count: 30, ownerEvery: 14 },
    { answer: random.pick([500, 503, 'reset', 'down']) },
    { answer: random.pick<500 | 'down'>([500, 'down']), count: 30, gapMs: MINUTE },
    { answer: random.pick(['slow', 'hang']), count: 1 },
    { who: 'reader', answer: 'down', count: 1 },
    { who: 'former' },
    { who: 'former', count: 30, ownerEvery: random.pick([1, 10]) },
    { who: 'former', count: 200, gapMs: undefined },
    {
      who: random.pick(['former', 'reset']),
      count: 60,
      gapMs: random.pick([undefined, 2 * MINUTE]),
    },
    { who: 'tokenless' },
    { who: 'tokenless', ...many },
    { to: random.pick(['/v2/jobs', '/other']), ...(random.chance(0.3) && many) },
    { who: 'scanner', to: '/other', ...(random.chance(0.5) && many) },
    { who: 'invalid', ...(random.chance(0.3) && many) },
  ])
  return {
    ...success(to, count),
    replica: random.pick([undefined, random.between(0, replicas - 1)]),
    gapMs: random.pick([undefined, undefined, SECOND, MINUTE]),
    ...requests,
  }
}

function drawEvent(random: Random, replicas: number): Step {
  const how = random.pick(['stop', 'stop', 'kill', 'leave'] as const)
  const restart: Step = { kind: 'restart', how, replica: random.between(0, replicas - 1) }
  const change = random.pick<Partial<Settings>>([
    { observesJobs: random.chance(0.5) },
    { hasV2: random.chance(0.5) },
    { upstream: random.pick([0, 1]) },
    { isPatient: random.chance(0.3) },
    { idleTimeout: random.pick(['75s', '80s']) },
  ])
  const wait: Step = { kind: 'wait', ms: random.pick([5 * SECOND, 10 * MINUTE, 2 * HOUR]) }
  return random.pick<Step>([restart, { kind: 'reload', change }, wait])
}
