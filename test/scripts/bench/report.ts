import { DIRECT, HTTP_PROXY, NGINX, SIDECAR, type Result, type SituationName } from './compare.ts'
import { median, number, ratio, table } from './figures.ts'
import { FEW_PER_SECOND, PER_SECOND } from './load.ts'
import { STEADY_FACTOR, TURN_SECONDS, type Effort, type Figure } from './rounds.ts'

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
    about: 'Unless a row says otherwise, 50 connections are kept busy, and bodies have 128 bytes.',
    servers: [HTTP_PROXY, NGINX, SIDECAR],
    digits: 0,
    rows: [
      ['the owner of a scope keeps writing', 'cpuUs', 'owner'],
      ['every write is a takeover, and on disk first', 'cpuUs', 'takeovers'],
      ['an old owner keeps writing, and is refused', 'cpuUs', 'stale'],
      ['bodies of 1 MiB', 'cpuUs', 'large'],
      ['the owners of a million scopes write', 'cpuUs', 'million'],
      [`${FEW_PER_SECOND} writes of the owner per second`, 'cpuUs', 'fewWrites'],
      [`${PER_SECOND} writes of the owner per second`, 'cpuUs', 'pacedOwner'],
      [`${PER_SECOND} takeovers per second`, 'cpuUs', 'pacedTakeovers'],
      ['the same, after a pause', 'firstCpuUs', 'pacedTakeovers'],
    ],
  },
  {
    title: 'Latency, in ms',
    about: `${PER_SECOND} writes per second at a steady pace, each timed from the moment when it was due. At this rate, takeovers seldom share a commit.`,
    servers: [DIRECT, HTTP_PROXY, NGINX, SIDECAR],
    digits: 2,
    rows: [
      ['the owner writes: median', 'p50Ms', 'pacedOwner'],
      ['the owner writes: 99th percentile', 'p99Ms', 'pacedOwner'],
      ['the same, after a pause', 'firstP99Ms', 'pacedOwner'],
      ['a takeover: median', 'p50Ms', 'pacedTakeovers'],
      ['a takeover: 99th percentile', 'p99Ms', 'pacedTakeovers'],
      ['the same, after a pause', 'firstP99Ms', 'pacedTakeovers'],
    ],
  },
  {
    title: 'Memory in MiB, and start in ms',
    about: 'Resident memory. The start time ends with the response to the first write.',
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

/** `others` is the share of a core that other programs took. From a tenth on, they distort the results. */
export function busyWarning(others: number): string | undefined {
  if (others < 0.1) return undefined
  return `**⚠ Other programs took ${(others * 100).toFixed(0)} % of a core, so do not trust the figures.**\n`
}

/** The comparison with other servers, in Markdown. */
export function markdown(results: readonly Result[], effort: Effort): string {
  const warnings = results.flatMap((result) =>
    Object.entries(result.responses)
      .filter(([status]) => status !== expected(result))
      .map(
        ([status, count]) =>
          `**⚠ ${result.server}, ${result.situation}: ${count} × ${status}**\n\n`,
      ),
  )
  return `${warnings.join('')}${tables(results)}
### How this is measured

- \`${HTTP_PROXY}\` is version 1.18.1 with an agent that keeps connections. It fences nothing.
- \`${NGINX}\` compares tokens in a Redis that stores each newer one on disk before it responds. A newer owner does not wait for older writes in flight.
- The server under test has its own core. The load generator and the upstream share another.
- fencing-proxy runs with the options of its image, and with the heap size that Node.js chooses under the injector's default memory limit. Idle memory is measured after ${effort.idleSeconds} s.
- CPU time is user and system time of all processes and threads, including the store.
- Each server warms up for ${effort.warmUpSeconds} s, and is then measured for ${effort.seconds} s in each of ${effort.rounds} rounds. Busy servers take turns every ${TURN_SECONDS * 1000} ms, on connections that stay open.
- At ${PER_SECOND} writes per second, a pause of ${effort.pauseSeconds} s follows the warm-up. The rows "after a pause" cover all writes of each server's next ${effort.rounds * effort.seconds} s. After another ${effort.transitionSeconds} s, the other rows show the steady state, in ${effort.rounds} rounds of ${STEADY_FACTOR * effort.seconds} s. Here too the servers take turns, each on new connections.
- At ${FEW_PER_SECOND} writes per second, only fencing-proxy opens a connection for each write, and rounds are three times as long.
- Figures are medians of the rounds. A ratio is the geometric mean of the rounds' ratios, with its 95 % confidence interval.
- An unexpected status in any response adds a warning to this section.
`
}

export function tables(results: readonly Result[]): string {
  return TABLES.map((one) => section(one, results)).join('\n')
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
  return `### ${title}\n\n${about}\n\n${table(head, lines)}`
}

/** The status of every response, if nothing goes wrong. */
function expected({ situation, server }: Result): string {
  return situation === 'stale' && server !== HTTP_PROXY ? '409' : '200'
}
