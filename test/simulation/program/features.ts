/** What a history may contain. Each history has a random subset. */
import type { Random } from '../../support/simulation/random.ts'

export const FEATURES = [
  // The deployment: one proxy with its own store, or up to three with a shared one.
  'single',
  'shared',
  // The single proxy has the real SQLite store, instead of the one in memory.
  'sqlite',
  // Who issues the tokens.
  'external',
  'leases',
  // Settings.
  'autoSettle',
  'finish',
  // Most bodies are buffered, as by default. Without this feature, `fence.buffer` is 0.
  'buffer',
  'observe',
  'prune',
  // Requests.
  'upload',
  'websocket',
  'once',
  'several',
  'move',
  'pinned',
  'tokenless',
  'subscribers',
  'flood',
  'retrySecret',
  'forged',
  'endless',
  'reads',
  'keptAlive',
  'staleWorker',
  // Failures.
  'kill',
  'pause',
  'outage',
  // One replica loses the store and the workers, for long enough to be evicted.
  'partition',
  'slowStore',
  'apiDown',
  'drift',
  'clockJump',
  // Between a replica and a store that works. `troubles.ts` describes them.
  'failingReads',
  'slowReads',
  'outdatedReads',
  'partialCommits',
  'longCall',
  'repeatedNotices',
  'lateNotices',
  'reconnect',
  // During a start. Its ports open late, and its data directory is slow or hangs.
  'slowStart',
  'busyPort',
  'killInStart',
  'stopInStart',
  'reloadInStart',
  // The thread of the SQLite store dies.
  'fatalInStart',
  // What operators do. `retime`, `rename` and `addRoute` are reloads.
  'stop',
  'retime',
  'rename',
  'addRoute',
  'override',
  'reset',
  'resume',
  // The route of `--declare` follows the others, and takes some of the writes of the route `jobs`.
  'declared',
  // Reads that name their scopes, and claims.
  'namedReads',
  'claims',
  // Some uploads have a header that makes them stream.
  'mustStream',
  // The API takes large bodies slowly.
  'slowApi',
  // The API takes up to ten times `responseTimeout` for some writes, or never responds.
  'overdue',
  // The route `adopted` observes, until a reload or a restart makes it enforce.
  'enforce',
  // Each start of a replica draws its own `sessionTtl`.
  'sessionTtls',
  // The API seldom leaves a write unsettled, so scopes change hands more often.
  'steadyApi',
] as const

export type Feature = (typeof FEATURES)[number]

/** Each history has exactly one of each pair. */
const ALTERNATIVES: readonly (readonly [Feature, Feature])[] = [
  ['single', 'shared'],
  ['external', 'leases'],
]

const NEEDS: Readonly<Partial<Record<Feature, Feature>>> = {
  sqlite: 'single',
  sessionTtls: 'shared',
  prune: 'leases',
  retrySecret: 'leases',
  forged: 'leases',
  // With leases, no write can raise a mark.
  reset: 'external',
  flood: 'external',
  partition: 'shared',
  failingReads: 'shared',
  slowReads: 'shared',
  outdatedReads: 'shared',
  partialCommits: 'shared',
  repeatedNotices: 'shared',
  lateNotices: 'shared',
  reconnect: 'shared',
  fatalInStart: 'sqlite',
  mustStream: 'upload',
  slowApi: 'upload',
}

/** These take much time, or hide other faults. */
const RARE: readonly Feature[] = ['flood', 'reset', 'resume', 'longCall', 'overdue', 'steadyApi']

export function drawFeatures(random: Random): ReadonlySet<Feature> {
  const drawn = new Set<Feature>([
    random.chance(0.3) ? 'single' : 'shared',
    random.chance(0.5) ? 'external' : 'leases',
  ])
  for (const feature of FEATURES) {
    const needed = NEEDS[feature]
    if (ALTERNATIVES.flat().includes(feature) || (needed && !drawn.has(needed))) continue
    if (random.chance(RARE.includes(feature) ? 0.25 : 0.5)) drawn.add(feature)
  }
  return drawn
}

/** Whether a history can have both features. */
export function areCompatible(one: Feature, other: Feature): boolean {
  const all = [one, other].flatMap(withNeeds)
  return !ALTERNATIVES.some((pair) => pair.every((feature) => all.includes(feature)))
}

function withNeeds(feature: Feature): Feature[] {
  const needed = NEEDS[feature]
  return needed === undefined ? [feature] : [feature, ...withNeeds(needed)]
}
