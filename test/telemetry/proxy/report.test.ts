/** What the client, the log, the history and the metrics get for each end of a write. */
import { test } from 'node:test'
import { outcomeOf, type ExchangeFacts } from '../../../src/model/outcome.ts'
import type { Token } from '../../../src/model/token.ts'
import { Write } from '../../../src/core/fence/write.ts'
import type { Clients } from '../../../src/http/client.ts'
import type { Refusal } from '../../../src/http/problems.ts'
import type { Plan } from '../../../src/core/proxy/plan.ts'
import { Report } from '../../../src/telemetry/proxy/report.ts'
import type {
  ReportDependencies,
  ReportSettings,
} from '../../../src/telemetry/proxy/dependencies.ts'
import { refusalOf } from '../../../src/core/proxy/refusal.ts'
import { respondToWrite } from '../../../src/core/proxy/response.ts'
import { describeSender } from '../../../src/core/proxy/sender.ts'
import type { Request } from '../../../src/core/proxy/request.ts'
import { ThrottledLog } from '../../../src/telemetry/throttled-log.ts'
import { resultOf } from '../../../src/evidence/records/result.ts'
import {
  forwarded,
  disconnected,
  refused,
  type RefusalDetails,
  type WriteEvent,
} from '../../../src/core/proxy/write-event.ts'
import { assertSnapshot } from '../../support/snapshot.ts'

const ROUTE = '/jobs/{job}'
const SETTINGS = {} as ReportSettings
const PLAN = { rules: { settle: {} } } as Plan
const TOKEN = 7n as Token
const MARK = 9n as Token
const ISSUED = 3n as Token

interface Variant {
  readonly scopes?: readonly string[]
  readonly once?: boolean
  readonly staleStatus?: number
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
  const { scopes = ['/jobs/1'], once = false, staleStatus } = variant
  const lines: string[] = []
  let recorded = 'nothing'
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
    recorder: {
      recordExchange: () => undefined,
      recordRewrite: () => undefined,
      record: (_: unknown, event: WriteEvent) => (recorded = resultOf(event)),
    },
    accessLog: { recordResult: () => undefined },
    clients: { of: () => ({ remote: '10.0.0.7' }) },
    conditions: { addCheck: () => undefined },
    tracing: undefined,
  }
  const settings = { config: {}, planner: { plan: () => PLAN } } as object as ReportSettings
  const report = new Report(dependencies as ReportDependencies, () => settings)
  const head: Partial<Record<keyof Request, unknown>> = {
    id: 'r1',
    method: 'PUT',
    target: '/jobs/1?secret',
    // A subscription is recorded as soon as it is known that the fence would refuse it.
    headers: { all: () => ['text/event-stream'], has: () => false },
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
    new Write(scope, TOKEN, ROUTE, once, () =>
      describeSender(dependencies.clients as Clients, request),
    )
  const parts = scopes.map(partIn) as [Write, ...Write[]]
  if (parts.length > 1) for (const part of parts) part.parts = parts
  end({ report, request, write: parts[0], last: parts.at(-1) ?? parts[0] })
  refusals.flush()
  // The order matters only for one destination.
  const destinationOf = (line: string) => line.trim().replace(/ .*/s, '')
  lines.sort((one, other) => destinationOf(one).localeCompare(destinationOf(other)))
  return `${lines.join('')}  recorded as ${recorded}\n`
}

type Ends = Record<string, (staged: Staged) => void>

function end({ report, request }: Staged, event: WriteEvent): void {
  const refusal = refusalOf(request, event)
  respondToWrite(request, event, refusal, false)
  report.writeEnded(request, SETTINGS, PLAN, event, refusal)
}

const refusedAs = (result: Refusal) => (staged: Staged) =>
  end(staged, refused(ROUTE, { route: ROUTE, scope: '/jobs/1' }, result, { detail: 'Why.' }))

const badToken = (result: Refusal, explanation: RefusalDetails) => (staged: Staged) => {
  if (result === 'stale') staged.last.overtakenBy = MARK
  end(staged, refused(ROUTE, staged.last, result, explanation))
}

const afterWait =
  (at: 'commit' | 'barrier', result: 'stale' | 'unavailable' | 'busy' | 'left') =>
  (staged: Staged) => {
    const { write, last } = staged
    if (result === 'stale') last.overtakenBy = MARK
    const cause = at === 'barrier' && result === 'busy' ? 'barrier_timeout' : undefined
    end(
      staged,
      result === 'left' ? disconnected(ROUTE, write, at) : refused(ROUTE, write, result, {}, cause),
    )
  }

const exchanged = (facts: ExchangeFacts) => (staged: Staged) => {
  const { report, request, write, last } = staged
  if (facts.endedBy === 'overtaken') last.overtakenBy = MARK
  const outcome = outcomeOf(facts)
  report.exchanged(request, SETTINGS, ROUTE, 0, outcome)
  end(staged, forwarded('fenced', ROUTE, write, 'accepted', outcome, undefined))
}

const unfenced = (facts: ExchangeFacts) => (staged: Staged) =>
  end(staged, forwarded('observed', ROUTE, staged.write, 'accepted', outcomeOf(facts), undefined))

const observed =
  (decision: Refusal, highest: Token) =>
  ({ report, request, last: write }: Staged) => {
    if (decision === 'stale') write.overtakenBy = MARK
    const about = { route: ROUTE, write, decision, explanation: { highest } }
    report.unenforced(request, SETTINGS, { kind: 'observed', ...about })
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
  stale: badToken('stale', { highest: MARK }),
  repeated: badToken('repeated', { highest: TOKEN }),
  unissued: badToken('unissued', { highest: ISSUED }),
  'unissued, by its seal': badToken('unissued', { detail: 'Why.', hint: 'H.' }),
  'observed and stale': observed('stale', MARK),
  'observed and unissued': observed('unissued', ISSUED),
  'observed and repeated': observed('repeated', TOKEN),
  'passed without a token'({ report, request }) {
    const about = { route: ROUTE, write: { route: ROUTE }, decision: 'missing' } as const
    report.unenforced(request, SETTINGS, { kind: 'passed', ...about })
  },
  'unfenced, unreachable': unfenced({ sent: 'nothing', endedBy: 'upstream' }),
  'unfenced, reset': unfenced({ sent: 'all', endedBy: 'upstream' }),
  'unfenced, timeout': unfenced({ sent: 'all', endedBy: 'timeout' }),
}
for (const result of BEFORE_THE_FENCE) ENDS[result] = refusedAs(result)
for (const verdict of ['unavailable', 'busy', 'left'] as const)
  ENDS[`${verdict}, at the fence`] = afterWait('commit', verdict)
for (const turn of ['stale', 'unavailable', 'busy', 'left'] as const)
  ENDS[`${turn}, at the barrier`] = afterWait('barrier', turn)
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
]

test('each end of a write has its response, log lines, history entries and metrics', () => {
  const outputs = VARIANTS.flatMap(([variant, names]) =>
    Object.entries(ENDS)
      .filter(([name]) => names.includes(name))
      .map(([name, end]) => `${name} ${JSON.stringify(variant)}\n${outputOf(end, variant)}`),
  )
  assertSnapshot('test/telemetry/proxy/snapshots/report.txt', outputs.join('\n'))
})
