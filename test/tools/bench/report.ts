import { DIRECT, HTTP_PROXY, NGINX, SIDECAR, type Effort, type Figure, type Result, type SituationName } from './compare.ts' // prettier-ignore
import { PER_SECOND } from './load.ts'

interface Table {
  readonly title: string
  readonly about: string
  readonly servers: readonly string[]
  readonly digits: number
  readonly rows: readonly (readonly [name: string, figure: Figure, ...of: SituationName[]])[]
}

const STARTS: SituationName[] = ['owner', 'takeovers', 'stale', 'large']
const TABLES: readonly Table[] = [
  {
    title: 'CPU time for each write, in µs',
    about: 'Over 50 connections that are kept busy, with bodies of 128 bytes.',
    servers: [HTTP_PROXY, NGINX, SIDECAR],
    digits: 0,
    rows: [
      ['the owner of a scope keeps writing', 'cpuUs', 'owner'],
      ['every write is a takeover, and on disk first', 'cpuUs', 'takeovers'],
      ['an old owner keeps writing, and is refused', 'cpuUs', 'stale'],
      ['bodies of 1 MiB', 'cpuUs', 'large'],
      ['the owners of a million scopes write', 'cpuUs', 'million'],
      [`${PER_SECOND} writes per second`, 'cpuUs', 'pacedOwner'],
    ],
  },
  {
    title: 'Latency, in ms',
    about: `${PER_SECOND} writes per second at a steady pace, each timed from the moment when it was due. So takeovers come one by one, and each waits for the disk alone.`,
    servers: [DIRECT, HTTP_PROXY, NGINX, SIDECAR],
    digits: 2,
    rows: [
      ['the owner writes: median', 'p50Ms', 'pacedOwner'],
      ['the owner writes: 99th percentile', 'p99Ms', 'pacedOwner'],
      ['a takeover: median', 'p50Ms', 'pacedTakeovers'],
      ['a takeover: 99th percentile', 'p99Ms', 'pacedTakeovers'],
    ],
  },
  {
    title: 'Memory in MiB, and start in ms',
    about: 'Resident memory. The start lasts until the first write gets its response.',
    servers: [HTTP_PROXY, NGINX, SIDECAR],
    digits: 0,
    rows: [
      ['idle', 'idleMiB', 'owner'],
      ['under the load of the first row above', 'loadedMiB', 'owner'],
      ['start', 'startMs', ...STARTS],
      ['idle, with a million scopes on disk', 'idleMiB', 'million'],
      ['while their owners write', 'loadedMiB', 'million'],
      ['start with a million scopes on disk', 'startMs', 'million'],
    ],
  },
]

export interface Run {
  readonly date: string
  readonly machine: string
  /** The share of a core that other programs took. */
  readonly others: number
  readonly effort: Effort
  readonly results: readonly Result[]
}

/** From this share on, others distort the results. */
const BUSY = 0.1

/** The report in Markdown. */
export function markdown({ date, machine, others, effort, results }: Run): string {
  const warnings = [
    ...(others < BUSY ? [] : [`Other programs took ${(others * 100).toFixed(0)} % of a core, so do not trust the figures.`]), // prettier-ignore
    ...results.flatMap((result) => {
      const others = Object.entries(result.responses).filter(
        ([response]) => response !== expected(result),
      )
      return others.map(([response, count]) => `${result.server}, ${result.situation}: ${count} × ${response}`) // prettier-ignore
    }),
  ]
  return `# Benchmarks

Made by \`npm run bench\` on ${date}. ${machine}.

${warnings.map((warning) => `**⚠ ${warning}**\n\n`).join('')}${TABLES.map((table) => section(table, results)).join('\n')}
## How this is measured

- \`${HTTP_PROXY}\` is version 1.18.1 with an agent that keeps connections. It fences nothing.
- \`${NGINX}\` compares tokens in a Redis that stores each newer one on disk before it responds. A newer owner does not wait for older writes in flight.
- The server under test has its own core. The load generator and the upstream share another.
- The sidecar runs with the options of its image. Node.js has the heap that it takes in a container with 512 MB, which is the injector's limit. Idle memory is measured after 20 s.
- CPU time is user and system time of all processes and threads, with the store.
- Each server first works for ${effort.warmUpSeconds} s. Then the servers take turns, ${effort.rounds} times for ${effort.seconds} s each, and twice as long at a steady pace. Figures are medians. Comparisons are made within a round, with the lowest and the highest in brackets.
- All responses are counted by status. If any status is unexpected, this page begins with a warning.
`
}

function section(
  { title, about, servers, digits, rows }: Table,
  results: readonly Result[],
): string {
  const nodes = [...new Set(results.flatMap(({ node }) => node ?? []))]
  const head = ['', 'Node.js', ...servers, `× ${HTTP_PROXY}`, `× ${NGINX}`]
  const lines = rows.flatMap(([name, figure, ...situations]) =>
    nodes.map((node) => {
      const of = (server: string) =>
        results
          .filter((one) => one.server === server && (one.node ?? node) === node)
          .filter((one) => situations.includes(one.situation))
          .flatMap(({ figures }) => figures[figure])
      const compared = [HTTP_PROXY, NGINX].map((base) => ratio(of(SIDECAR), of(base)))
      return [
        name,
        node,
        ...servers.map((server) => number(median(of(server)), digits)),
        ...compared,
      ]
    }),
  )
  const table = [head, head.map((_, i) => (i === 0 ? '---' : '---:')), ...lines]
  return `## ${title}\n\n${about}\n\n${table.map((cells) => `| ${cells.join(' | ')} |\n`).join('')}`
}

/** The status of every response, if nothing goes wrong. */
function expected({ situation, server }: Result): string {
  return situation === 'stale' && server !== HTTP_PROXY ? '409' : '200'
}

/** Compares round by round, so that a disturbed round disturbs both. */
export function ratio(values: readonly number[], bases: readonly number[]): string {
  const ratios = values.map((value, i) => value / (bases[i] ?? Infinity))
  if (bases.length === 0 || ratios.length === 0) return NONE
  const [lowest, highest] = [Math.min(...ratios), Math.max(...ratios)]
  return `${number(median(ratios), 2)} (${number(lowest, 2)}–${number(highest, 2)})`
}

export function median(values: readonly number[] = []): number | undefined {
  return [...values].sort((a, b) => a - b)[Math.floor(values.length / 2)]
}

const NONE = '–'

function number(value: number | undefined, digits: number): string {
  const format = { minimumFractionDigits: digits, maximumFractionDigits: digits }
  return value?.toLocaleString('en', format) ?? NONE
}
