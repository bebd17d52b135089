/** A recorder with real settings, and a clock that the test moves. Writes are direct calls. */
import assert from 'node:assert/strict'
import { conclude } from '../../../src/explain/findings/conclude.ts'
import type { Evidence } from '../../../src/explain/findings/evidence.ts'
import { countWrites } from '../../../src/explain/findings/route-table.ts'
import type { Finding } from '../../../src/explain/findings/finding.ts'
import { sumBy } from '../../../src/base/lists.ts'
import type { Outcome } from '../../../src/model/outcome.ts'
import type { WriteInfo } from '../../../src/model/sender.ts'
import { parseToken } from '../../../src/model/token.ts'
import { loadConfig } from '../../../src/config/config.ts'
import { settleRuleOf } from '../../../src/config/settle.ts'
import { RequestHeaders } from '../../../src/http/headers.ts'
import type { Refusal } from '../../../src/http/problems.ts'
import { resolveExample } from '../../../src/evidence/routes/example.ts'
import { Routes } from '../../../src/core/routing/route.ts'
import { createRecordSettings } from '../../../src/evidence/record-settings.ts'
import type { RecordedWrite } from '../../../src/evidence/records/examples.ts'
import { Recorder } from '../../../src/evidence/records/recorder.ts'
import { NO_ROUTE, type Disposition, type Records } from '../../../src/evidence/records/types.ts'
import { forwarded, refused, type RefusedWrite } from '../../../src/core/proxy/write-event.ts'
import { reportOf } from '../../support/explain/concluded.ts'

export const JOBS = '/jobs/{job}/**'
export const OK: Outcome = { kind: 'responded', status: 200 }

interface Write extends RecordedWrite {
  readonly path: string
  readonly sender: string
  readonly proxy: string | undefined
}

export interface Details {
  readonly sender?: string
  /** See `Example`. */
  readonly proxy?: string
  readonly outcome?: Outcome
  /** Default: 41 and 42. */
  readonly token?: number
  readonly mark?: number
  /** What else the fence says about it. */
  readonly write?: Partial<WriteInfo>
  /** Its scopes, on a route with `declare`. */
  readonly names?: readonly string[]
  readonly cause?: RefusedWrite['cause']
  readonly upstreamMs?: number
  /** Default: a token, unless the result is `missing`. */
  readonly headers?: RequestHeaders
  /** The settings that the write began with. Default: the current ones. */
  readonly settings?: ReturnType<typeof compile>
}

export const NO_TOKEN = new RequestHeaders([])
export const TOKEN = new RequestHeaders(['Fencing-Token', '1'])

const compiled = new Map<string, ReturnType<typeof load>>()

function compile(file: object) {
  const text = JSON.stringify({ upstream: 'http://127.0.0.1:1', routes: [{ path: JOBS }], ...file })
  const settings = compiled.get(text) ?? load(text)
  compiled.set(text, settings)
  return settings
}

function load(text: string) {
  const { observe, ...file } = JSON.parse(text) as { observe?: boolean }
  const flags = observe === undefined ? {} : { observe }
  const loaded = loadConfig({ env: {}, flags, file: 'fencing.json', text: JSON.stringify(file) })
  if (!loaded.ok) assert.fail(JSON.stringify(loaded))
  const { config } = loaded
  const routes = new Routes({ routes: config.routes, tokenHeader: 'fencing-token' })
  return { config, routes, recording: createRecordSettings(config) }
}

export class Recorded {
  now = Date.parse('2026-03-03T09:14:00Z')
  settings: ReturnType<typeof compile>
  readonly recorder: Recorder<Write>

  /** `file` are the settings of a file, and the flag `observe`. Without `routes`, it has the route `JOBS`. */
  constructor(file: object = {}) {
    this.settings = compile(file)
    this.recorder = new Recorder<Write>(
      () => this.settings.recording,
      ({ method, path, sender, proxy }) => ({
        requestId: '',
        method,
        path,
        remote: sender,
        ...(proxy && { proxy }),
        client: undefined,
        traceId: undefined,
      }),
      () => this.now,
    )
  }

  reload(file: object): void {
    this.settings = compile(file)
    this.recorder.follow()
  }

  /** `line` is a request such as `PUT /jobs/17`. */
  request(line: string, details: Details = {}): Write & { readonly route: string } {
    const { sender = '10.0.0.1', proxy, headers = TOKEN, settings = this.settings } = details
    const [method = '', path = ''] = line.split(' ')
    const request = { method, path, isUpgrade: false }
    const route = settings.routes.routeOf(resolveExample(settings.routes, request))
    const rules = route && {
      mode: route.config.mode,
      settle: settleRuleOf(settings.config, route.config),
    }
    const label = route?.label ?? NO_ROUTE
    return { ...request, target: path, route: label, sender, proxy, headers, rules }
  }

  record(line: string, result: string, handling: Disposition, details: Details = {}): void {
    const { headers = result === 'missing' ? NO_TOKEN : TOKEN, settings = this.settings } = details
    const { outcome = OK, token = 41, mark = 42, cause, upstreamMs } = details
    const request = this.request(line, { ...details, headers })
    const { route, path } = request
    const scope = details.names?.[0] ?? path.split('/').slice(0, 3).join('/')
    const info = { route, scope, token: parseToken(`${token}`) ?? assert.fail(), ...details.write }
    const decision =
      result === 'unknown' || result === 'unreachable' ? 'accepted' : (result as Refusal)
    const event =
      handling === 'refused'
        ? refused(route, info, result as Refusal, { highest: parseToken(`${mark}`) }, cause)
        : forwarded(handling, route, info, decision, outcome, upstreamMs)
    this.now++
    this.recorder.record(request, event, settings.recording, details.names)
    if (handling !== 'refused') this.recorder.recordExchange(outcome, settings.recording)
  }

  /** Each as `severity kind`. `others` are the records of further replicas. */
  findings(...others: Records[]): string[] {
    return this.conclude(...others).map(({ severity, kind }) => `${severity} ${kind}`)
  }

  conclude(...others: Records[]): Finding[] {
    return conclude(this.evidence(...others))
  }

  evidence(...others: Records[]): Evidence {
    const { config, routes } = this.settings
    const reports = [this.recorder.read(), ...others].map((records, i) => ({
      ...reportOf(records),
      replica: i === 0 ? undefined : `replica ${i}`,
    }))
    const settings = { settleMs: 0, takeoverTimeoutMs: 0, responseTimeoutMs: 0, longestWaitMs: 0 }
    const live = { replicas: [], busy: [], settings, settlingMs: 0 }
    return { now: this.now, config, routes, reports, ...live }
  }
}

/** All writes, and those that the groups of refusals stand for. */
export function countAll({ routes }: Records): { writes: number; listed: number } {
  const groups = routes.flatMap(({ rows, dropped = [] }) => [...rows, ...dropped])
  return { writes: sumBy(routes, countWrites), listed: sumBy(groups, ({ count }) => count) }
}
