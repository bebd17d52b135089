import { LAST_RELEASE } from '../../../support/releases.ts'
import { meanRatio, number, ratio, table } from '../figures.ts'
import type { Report } from '../page.ts'
import { PRUNE_AFTER, SAMPLE_SECONDS, type Growth } from './growth.ts'
import { STEADY, type Cost } from './measure.ts'
import { QUICK, type Plan } from './plan.ts'
import { CLIENTS } from './work.ts'

const WORK = { write: "an owner's write", takeover: 'a takeover', job: 'a job' }
const KINDS = Object.keys(WORK) as Kind[]
type Kind = keyof typeof WORK

const FLEETS: Readonly<Record<string, string>> = {
  one: '1 replica',
  three: '3 replicas',
  ten: '10 replicas',
  large: '3 replicas, ten times the finished scopes',
  releasedOne: `1 replica of ${LAST_RELEASE}`,
  releasedThree: `3 replicas of ${LAST_RELEASE}`,
  peer: 'the baseline',
}

/** For each kind of work, the costs by fleet. */
export type StoreCosts = { readonly store: string } & Readonly<
  Record<Kind, ReadonlyMap<string, Cost>>
>

type Comparison = readonly [kind: Kind, label: string, fleet: string, base: string, limit: number]

const COMPARISONS: readonly Comparison[] = [
  ['job', '3 replicas against 1', 'three', 'one', 2],
  ['job', '10 replicas against 1', 'ten', 'one', 3],
  ['write', '3 replicas against the baseline', 'three', 'peer', 0.5],
  ['takeover', '3 replicas against the baseline', 'three', 'peer', 1],
  ...KINDS.map(
    (kind) => [kind, 'with ten times the finished scopes', 'large', 'three', 1.2] as const,
  ),
]

const WITH_RELEASE: readonly Comparison[] = [
  ['job', `3 replicas of ${LAST_RELEASE} against 1`, 'releasedThree', 'releasedOne', 2],
  ...KINDS.map(
    (kind) =>
      [kind, `3 replicas against 3 of ${LAST_RELEASE}`, 'three', 'releasedThree', 1.05] as const,
  ),
]

/** A size counts as flat if it grows by no more than this in the second half of the run. */
const FLAT = 1.2

interface Row {
  readonly label: string
  readonly limit: number
  /** One for each store. */
  readonly ratios: readonly Ratio[]
}

interface Ratio {
  readonly value: number
  /** With the interval, if it was measured in rounds. */
  readonly text: string
}

export function report(
  plan: Plan,
  costs: readonly StoreCosts[],
  growths: readonly Growth[],
): Report {
  const allCosts = costs.flatMap((each) => KINDS.flatMap((kind) => [...each[kind].values()]))
  const unsteady = allCosts.filter(({ isSteady }) => !isSteady).length
  const failed = [...allCosts, ...growths].reduce((sum, each) => sum + each.failed, 0)
  const stores = costs.map(({ store }) => store)
  const rows = [...COMPARISONS.map((each) => compareCpu(each, costs)), compareSizes(growths)]
  const withRelease = [
    ...WITH_RELEASE.map((each) => compareCpu(each, costs)),
    compareTransactions(costs),
  ]
  const detailsOf = (isShown: (fleet: string) => boolean) =>
    costs.flatMap((each) => [`### Each operation over ${each.store}\n`, details(each, isShown)])
  const isReleased = (fleet: string) => fleet.startsWith('released')
  const figures = [
    ...(failed > 0 ? [`⚠ ${number(failed, 0)} operations met an unexpected status.\n`] : []),
    ...(unsteady > 0
      ? [`⚠ The warm-up did not finish in ${unsteady} of ${allCosts.length} setups.\n`]
      : []),
    ...(plan === QUICK ? ['A quick run mostly measures the warm-up of Node.js.\n'] : []),
    'All rows but the last compare the CPU time of proxies and store together, round by round, with 95 % confidence intervals. A job is one lease, three writes and a release. The baseline is three `http-proxy` processes that check tokens in PostgreSQL.\n',
    table(
      ['', ...stores],
      rows.map(({ label, ratios }) => [label, ...ratios.map(({ text }) => text)]),
    ),
    '### How replicas are measured\n',
    method(plan),
  ]
  const tables = [
    ...detailsOf((fleet) => !isReleased(fleet)),
    '### Store size with pruning\n',
    sizes(growths),
  ]
  const targets = table(
    ['', 'target', ...stores],
    [...rows, ...withRelease].map(({ label, limit, ratios }) => [
      label,
      number(limit, 2),
      ...ratios.map(({ value, text }) => `${text}${value <= limit ? '' : ' (missed)'}`),
    ]),
  )
  return {
    figures: figures.join('\n'),
    details: tables.join('\n'),
    targets: [targets, ...detailsOf(isReleased)].join('\n'),
  }
}

function compareCpu(
  [kind, label, fleet, base, limit]: Comparison,
  costs: readonly StoreCosts[],
): Row {
  const ratios = costs.map((each) => {
    const [values = [], bases = []] = [fleet, base].map((name) => each[kind].get(name)?.roundsUs)
    return { value: meanRatio(values, bases), text: ratio(values, bases) }
  })
  return { label: `${WORK[kind]}, ${label}`, limit, ratios }
}

function compareTransactions(costs: readonly StoreCosts[]): Row {
  const transactions = (cost?: Cost) => cost?.transactions ?? NaN
  return {
    label: `the transactions of a job, 3 replicas against 3 of ${LAST_RELEASE}`,
    limit: 1,
    ratios: costs.map(({ job }) =>
      withoutInterval(transactions(job.get('three')) / transactions(job.get('releasedThree'))),
    ),
  }
}

function compareSizes(growths: readonly Growth[]): Row {
  const grown = ({ samples }: Growth) =>
    (samples.at(-1)?.bytes ?? NaN) / (samples[Math.floor(samples.length / 2)]?.bytes ?? NaN)
  const label = 'store size with pruning, at the end against halfway'
  return { label, limit: FLAT, ratios: growths.map(grown).map(withoutInterval) }
}

function withoutInterval(value: number): Ratio {
  return { value, text: number(value, 2) }
}

function details(costs: StoreCosts, isShown: (fleet: string) => boolean): string {
  const rows = KINDS.flatMap((kind) =>
    [...costs[kind]]
      .filter(([fleet]) => isShown(fleet))
      .map(([fleet, { proxiesUs, storeUs, transactions, isSteady }]) => [
        `${WORK[kind]}, ${FLEETS[fleet] ?? fleet}${isSteady ? '' : ' (not steady)'}`,
        number(proxiesUs, 0),
        number(storeUs, 0),
        number(transactions, 3),
      ]),
  )
  return table(['', 'proxies, µs', 'store, µs', 'write transactions'], rows)
}

function sizes(growths: readonly Growth[]): string {
  return table(
    ['finished jobs', ...(growths[0]?.samples ?? []).map(({ jobs }) => number(jobs, 0))],
    growths.flatMap(({ store, samples }) => [
      [`${store}: marks`, ...samples.map(({ marks }) => number(marks, 0))],
      [`${store}: KiB`, ...samples.map(({ bytes }) => number(bytes / 1024, 0))],
    ]),
  )
}

function method({ scopes, finished, write, job, growth }: Plan): string {
  return `- ${CLIENTS} clients send each request to a random replica. So most takeovers need another replica to give up the scope, and most lease requests are relayed.
- Owners' writes and takeovers go to ${number(scopes, 0)} scopes, with external tokens. Each job has a new scope.
- The baseline makes one prepared, conditional upsert for each write. A newer owner does not wait for older writes in flight.
- Each setup has its own store server, which is a single node and syncs to disk. A store begins with ${number(finished, 0)} finished scopes, or ten times as many. All processes share the cores, and the proxies run on Node.js ${process.versions.node}.
- The setups take turns of ${number(job.turn, 0)} jobs or ${number(write.turn, 0)} writes, and ten replicas take three times as many. They warm up until, for two periods in a row, each is less than ${STEADY * 100} % cheaper than in its best earlier period. For jobs, a period is ${job.window} turns.
- Then jobs are measured for ${job.measured} turns. Session renewals and deferred work between the turns count too.
- For the store size, ${growth.replicas} replicas run ${growth.jobsPerSecond} jobs per second with \`leases.pruneAfter: ${PRUNE_AFTER}\`. Every ${SAMPLE_SECONDS} s, a plain \`VACUUM\` or an etcd compaction precedes the sample.
`
}
