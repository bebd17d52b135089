/** What the client, the log, the history and the metrics get for each end of a write. */
import { test } from 'node:test'
import type { Legacy } from '../../src/base/legacy.ts'
import { outcomeOf, type Facts } from '../../src/base/outcome.ts'
import type { Token } from '../../src/base/token.ts'
import { Write } from '../../src/fence/write.ts'
import type { Refusal } from '../../src/http/problems.ts'
import { Report } from '../../src/proxy/report.ts'
import type { ReportDependencies } from '../../src/proxy/report/dependencies.ts'
import type { Request } from '../../src/proxy/request.ts'
import type { ProxySettings } from '../../src/proxy/settings.ts'
import { ThrottledLog } from '../../src/telemetry/throttled-log.ts'
import { assertSnapshot } from '../support/snapshot.ts'

const ROUTE = '/jobs/{job}'
const SETTINGS = {} as ProxySettings
const TOKEN = 7n as Token
const MARK = 9n as Token
const ISSUED = 3n as Token

interface Variant {
  readonly scopes?: readonly string[]
  readonly once?: boolean
  readonly staleStatus?: number
  readonly legacy?: readonly Legacy[]
}

interface Staged {
  readonly report: Report
  readonly request: Request
  /** The first part, which stands for the request. */
  readonly write: Write
  /** The last part. If one token is at fault, it is this one. */
  readonly last: Write
}

/** Runs `end` on a report whose dependencies only print what they get. */
function outputOf(end: (staged: Staged) => void, variant: Variant): string {
  const { scopes = ['/jobs/1'], once = false, staleStatus, legacy = [] } = variant
  const lines: string[] = []
  const print = (to: string, ...values: unknown[]) => {
    const plain = (_: string, value: unknown) => (typeof value === 'bigint' ? Number(value) : value)
    lines.push(`  ${to} ${values.map((value) => JSON.stringify(value, plain)).join(' ')}\n`)
  }
  const printer = (to: string) => print.bind(undefined, to)
  const counter = (name: string) => ({ inc: (labels = {}) => print(name, labels) })
  const log = { info: printer('log.info'), warn: printer('log.warn') }
  const throttled = { warn: printer('throttled.warn') }
  const refusals = new ThrottledLog(throttled as never)
  const dependencies: Record<keyof ReportDependencies, unknown> = {
    log,
    refusals,
    metrics: {
      of: (route: string) => ({
        count: (result: string) => print('requests', { route, result }),
        exchanged: (code: string) => print('upstreamSeconds', { route, code }),
      }),
      staleWrites: counter('staleWrites'),
      unknownOutcomes: counter('unknownOutcomes'),
      abandonedWaits: counter('abandonedWaits'),
    },
    history: {
      note: (entry: object, sender: () => { requestId: string }) =>
        print('history', entry, sender().requestId),
    },
    recorder: { recordExchange: () => undefined, recordOverlap: () => undefined },
    accessLog: { recordResult: () => undefined },
    clients: { of: () => ({ remote: '10.0.0.7' }) },
    tracing: undefined,
  }
  const report = new Report(dependencies as ReportDependencies, () => legacy)
  const head: Partial<Record<keyof Request, unknown>> = {
    id: 'r1',
    method: 'PUT',
    target: '/jobs/1?secret',
    headers: { all: () => [] },
    rules: { mode: 'enforce', staleStatus, settle: { afterEndMs: 5000 } },
    req: { headers: {}, socket: { destroy: () => print('response', 'closed') } },
    res: {
      writeHead: (status: number, _: string, headers: string[]) =>
        print('response', status, headers.slice(6)),
      end: (body: string) => lines.push(`  body ${body}`),
    },
  }
  const request = head as Request
  const partIn = (scope: string) =>
    new Write(scope, TOKEN, ROUTE, once, () => report.senderOf(request))
  const parts = scopes.map(partIn) as [Write, ...Write[]]
  if (parts.length > 1) for (const part of parts) part.parts = parts
  end({ report, request, write: parts[0], last: parts.at(-1) ?? parts[0] })
  refusals.flush()
  // The order matters only for one destination.
  const destinationOf = (line: string) => line.trim().replace(/ .*/s, '')
  lines.sort((one, other) => destinationOf(one).localeCompare(destinationOf(other)))
  return `${lines.join('')}  recorded as ${request.verdict ?? request.result ?? 'accepted'}\n`
}

type Ends = Record<string, (staged: Staged) => void>

const refusedAs =
  (result: Refusal) =>
  ({ report, request }: Staged) =>
    report.refuse(request, result, { route: ROUTE, scope: '/jobs/1' }, { detail: 'Why.' })

const notAdmitted =
  (verdict: 'unavailable' | 'busy' | 'left') =>
  ({ report, request, write }: Staged) =>
    report.notAdmitted(request, write, { verdict })

const atBarrier =
  (turn: 'stale' | 'unavailable' | 'busy' | 'left') =>
  ({ report, request, write, last }: Staged) => {
    if (turn === 'stale') last.overtakenBy = MARK
    report.refusedAtBarrier(request, write, turn)
  }

const exchanged =
  (facts: Facts) =>
  ({ report, request, write, last }: Staged) => {
    if (facts.endedBy === 'overtaken') last.overtakenBy = MARK
    report.writeEnded(request, write, report.exchanged(request, SETTINGS, ROUTE, 0, facts))
  }

const unfenced =
  (facts: Facts) =>
  ({ report, request, write }: Staged) => {
    const outcome = outcomeOf(facts)
    if (outcome.kind !== 'responded') report.unfenced.failed(request, write, outcome)
  }

const BEFORE_THE_FENCE: readonly Refusal[] = [
  'missing',
  'malformed',
  'ambiguous',
  'unscoped',
  'unmatched',
  'forbidden',
]
const UNSENT = ['upstream', 'busy', 'overtaken', 'left', 'client-timeout', 'unavailable'] as const
const SENT = ['upstream', 'timeout', 'overtaken', 'left', 'client-timeout', 'stopping'] as const

const ENDS: Ends = {
  accepted: exchanged({ sent: 'all', status: 200, endedBy: 'upstream' }),
  stale({ report, request, last }) {
    last.overtakenBy = MARK
    report.notAdmitted(request, last, { verdict: 'stale', highest: MARK })
  },
  repeated({ report, request, last }) {
    report.notAdmitted(request, last, { verdict: 'repeated', highest: last.token })
  },
  unissued({ report, request, last }) {
    report.notAdmitted(request, last, { verdict: 'unissued', highest: ISSUED })
  },
  'unissued, by its seal'({ report, request, last }) {
    const reason = { verdict: 'unissued', highest: undefined, detail: 'Why.', hint: 'H.' } as const
    report.notAdmitted(request, last, reason)
  },
  'observed and stale'({ report, request, last }) {
    last.overtakenBy = MARK
    report.unfenced.letThrough(request, SETTINGS, last, 'stale', 'observed', { highest: MARK })
  },
  'observed and unissued'({ report, request, last }) {
    report.unfenced.letThrough(request, SETTINGS, last, 'unissued', 'observed', { highest: ISSUED })
  },
  'observed and repeated'({ report, request, last }) {
    report.unfenced.letThrough(request, SETTINGS, last, 'repeated', 'observed', {
      highest: last.token,
    })
  },
  'passed without a token'({ report, request }) {
    report.unfenced.letThrough(request, SETTINGS, { route: ROUTE }, 'missing', 'passed')
  },
  'unfenced, unreachable': unfenced({ sent: 'nothing', endedBy: 'upstream' }),
  'unfenced, reset': unfenced({ sent: 'all', endedBy: 'upstream' }),
  'unfenced, timeout': unfenced({ sent: 'all', endedBy: 'timeout' }),
}
for (const result of BEFORE_THE_FENCE) ENDS[result] = refusedAs(result)
for (const verdict of ['unavailable', 'busy', 'left'] as const)
  ENDS[`${verdict}, at the fence`] = notAdmitted(verdict)
for (const turn of ['stale', 'unavailable', 'busy', 'left'] as const)
  ENDS[`${turn}, at the barrier`] = atBarrier(turn)
for (const endedBy of UNSENT) ENDS[`unsent, ${endedBy}`] = exchanged({ sent: 'nothing', endedBy })
for (const endedBy of SENT) ENDS[`sent in part, ${endedBy}`] = exchanged({ sent: 'part', endedBy })

/** The ends on which each variant has an effect of its own. */
const VARIANTS: readonly [Variant, readonly string[]][] = [
  [{}, Object.keys(ENDS)],
  [
    { scopes: ['/jobs/1', '/jobs/2'] },
    ['stale', 'unissued', 'busy, at the barrier', 'sent in part, overtaken', 'observed and stale'],
  ],
  [{ once: true }, ['sent in part, upstream', 'sent in part, timeout']],
  [{ staleStatus: 412 }, ['stale']],
  [{ legacy: ['marks-in-errors'] }, ['stale', 'repeated', 'unissued', 'unsent, overtaken']],
]

test('each end of a write has its response, log lines, history entries and metrics', () => {
  const outputs = VARIANTS.flatMap(([variant, names]) =>
    Object.entries(ENDS)
      .filter(([name]) => names.includes(name))
      .map(([name, end]) => `${name} ${JSON.stringify(variant)}\n${outputOf(end, variant)}`),
  )
  assertSnapshot('test/proxy/snapshots/report.txt', outputs.join('\n'))
})
