/** Overviews for fixtures, with the findings that the proxy would draw from them. */
import assert from 'node:assert/strict'
import { groupScopes } from '../../../src/explain/scope/summary.ts'
import { conclude } from '../../../src/explain/findings/conclude.ts'
import type { ReplicaReport } from '../../../src/explain/findings/evidence.ts'
import { countRefused, createRouteTable } from '../../../src/explain/findings/route-table.ts'
import { describeStatus } from '../../../src/explain/status/status.ts'
import type { Overview } from '../../../src/explain/views.ts'
import { loadConfig } from '../../../src/config/config.ts'
import { Routes } from '../../../src/core/routing/route.ts'
import { createRecordSettings } from '../../../src/evidence/record-settings.ts'
import { Recorder } from '../../../src/evidence/records/recorder.ts'
import { createRouteRecord } from '../../../src/evidence/records/route-record.ts'
import type { Records } from '../../../src/evidence/records/types.ts'

const ROUTE = '/jobs/{job}/**'

const loaded = loadConfig({ env: {}, flags: { upstream: 'http://127.0.0.1:9000', scope: [ROUTE] } })
assert.ok(loaded.ok)
const { config } = loaded
const routes = new Routes({ routes: config.routes, tokenHeader: 'fencing-token' })

/** One route, on which 5,000 writes have succeeded in the last hour. */
function healthyRecords(now: number): Records {
  const since = now - 3_600_000
  const record = createRouteRecord({ route: ROUTE, isPass: false }, 'enforce', '', since)
  const recorder = new Recorder(
    () => createRecordSettings(config),
    () => assert.fail(),
    () => since,
  )
  return {
    ...recorder.read(),
    routes: [{ ...record, results: { accepted: 5_000 }, fenced: 5_000, lastFencedAt: now }],
    leases: { lastValidAt: now, refusals: undefined, senders: [] },
  }
}

/** The report of a replica that has only these records to tell of. */
export function reportOf(records: Records): ReplicaReport {
  const fencing = { digests: {}, isReloaded: false, ageMs: 0 }
  return { records, conditions: [], possibleLosses: [], fencing }
}

export function concluded(
  overview: Omit<Overview, 'findings' | 'routes' | 'fencesGet' | 'refused'>,
): Overview {
  const { busy, replicas, settings, trouble } = overview
  const now = Date.parse(overview.now)
  const report = reportOf(healthyRecords(now))
  const reports = [
    trouble === undefined
      ? report
      : { ...report, storeTrouble: trouble, storeCode: 'error' as const },
  ]
  const evidence = { now, config, routes, reports, replicas, busy, settings, settlingMs: 0 }
  return {
    ...overview,
    findings: conclude(evidence),
    routes: createRouteTable(evidence),
    fencesGet: false,
    refused: countRefused(evidence),
  }
}

/** What the page shows first, and its lists of scopes. */
export function summaryOf(overview: Overview) {
  const { headline, problems } = describeStatus(overview)
  return { ...headline, problems, groups: groupScopes(overview) }
}
