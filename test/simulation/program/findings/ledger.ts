/** The independent count: what the clients have sent, and what they and the API have seen. It asks the proxy nothing. */
import type { Answer } from './site.ts'
import type { Place, Sequence, Settings, Who } from './steps.ts'

export const JOBS = '/jobs/{job:int}/**'
export const REPORTS = '/reports/{report:int}/**'
export const V2 = '/v2/jobs/{job:int}/**'
export const TASKS = '/tasks/**'
export const CATCH_ALL = '/**'
/** The label of writes without a route. */
export const NONE = 'none'

export interface Entry {
  /** On the wall clock, when the response came. */
  readonly at: number
  readonly replica: number
  readonly who: Who
  readonly to: Place
  readonly sender: string
  readonly scope: string
  /** It is one of many that each have a path, or a sender, of their own. */
  readonly isVaried: boolean
  /** An index of `Ledger.versions`. */
  readonly version: number
  readonly route: string
  readonly isObserved: boolean
  readonly answer: Answer | 'down'
  /** It has reached the API. */
  readonly hasArrived: boolean
  readonly status: number
}

export class Ledger {
  readonly sequence: Sequence
  readonly entries: Entry[] = []
  /** The last ones apply. */
  readonly versions: Settings[]
  /** The replicas that run. Only their records can be read. */
  running: readonly number[] = []
  killedAt = -Infinity

  constructor(sequence: Sequence) {
    this.sequence = sequence
    const { observesJobs } = sequence
    this.versions = [
      { observesJobs, hasV2: false, upstream: 0, isPatient: false, idleTimeout: '75s' },
    ]
  }

  get settings(): Settings {
    return this.versions.at(-1) as Settings
  }

  /** The requests whose records can be read, oldest first. */
  get visible(): Entry[] {
    return this.entries.filter(({ replica }) => this.running.includes(replica))
  }

  routeOf(to: Place, { hasV2 } = this.settings): string {
    if (to === '/jobs') return JOBS
    if (to === '/reports') return REPORTS
    if (to === '/tasks') return TASKS
    if (to === '/v2/jobs' && hasV2) return V2
    return this.sequence.hasCatchAll ? CATCH_ALL : NONE
  }

  observes(to: Place, { observesJobs } = this.settings): boolean {
    return this.sequence.observesAll || (to === '/jobs' && observesJobs)
  }

  /** Whether every reload since the request has kept `aspect` of the settings. */
  hasKept({ version }: Entry, aspect: (settings: Settings) => unknown): boolean {
    return new Set(this.versions.slice(version).map(aspect)).size === 1
  }

  hasKeptRoute(entry: Entry): boolean {
    return this.hasKept(entry, (settings) => this.routeOf(entry.to, settings))
  }

  /** No reload has changed the request's route, that route's mode, or the upstream. */
  isCurrent(entry: Entry): boolean {
    // A new route takes writes from the route that covers every path.
    const others = (one: Settings) => entry.route === CATCH_ALL && one.hasV2
    const aspect = (one: Settings) =>
      [one.upstream, this.observes(entry.to, one), others(one)].join()
    return this.hasKeptRoute(entry) && this.hasKept(entry, aspect)
  }
}

export const isWrite = ({ who }: Entry) => who !== 'reader' && who !== 'invalid'
export const isOwners = ({ who }: Entry) => who === 'owner' || who === 'successor'
export const isStale = ({ who, route }: Entry) =>
  (who === 'former' || who === 'reset') && route !== NONE
export const isTokenless = ({ who }: Entry) => who === 'tokenless' || who === 'scanner'

/** It has a token, and declares a name that `TASKS` allows. */
export const isNamed = (entry: Entry) =>
  entry.route === TASKS && (isOwners(entry) || isStale(entry))

/** It has passed the fence, and the API has answered below 400. */
export function works(entry: Entry): boolean {
  return isOwners(entry) && !entry.isObserved && entry.hasArrived && entry.status < 400
}

/** The fence has refused it, or would have. */
export function isRefused(entry: Entry): boolean {
  return entry.who !== 'reader' && (!isOwners(entry) || entry.route === NONE)
}

/** The API was down, or gave a 5xx or no response. */
export function hasApiFailed(entry: Entry): boolean {
  return (!isRefused(entry) || entry.isObserved) && entry.status >= 500
}
