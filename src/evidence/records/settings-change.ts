/**
 * A change of the settings removes no refusal, failure or slow write. It only ends the proof that
 * writes work, and notes which writes came before it. The findings decide what those still mean.
 */
import type { RecordSettings } from '../record-settings.ts'
import type { RouteRecord, Summary } from './types.ts'

/** Call it after a reload, and for the records of an earlier run. */
export function applySettings(
  summary: Summary,
  routes: readonly RouteRecord[],
  settings: RecordSettings,
): void {
  const { upstream, digest, leasesDigest } = settings
  const hasNewUpstream = summary.upstream !== upstream
  for (const record of routes) {
    const current = { mode: settings.modeOf(record), digest: settings.digestOf(record) }
    if (hasNewUpstream || current.mode !== record.mode || current.digest !== record.digest)
      Object.assign(record, current, { outdatedUntil: record.until })
    if (summary.digest !== digest) record.lastFencedAt = 0
    if (hasNewUpstream) record.answers = undefined
  }
  const { leases } = summary
  if (summary.leasesDigest !== leasesDigest) leases.outdatedUntil = leases.refusals?.until
  // These two describe the connection to one address.
  if (hasNewUpstream) Object.assign(summary, { unreachable: undefined, respondedAt: 0 })
  Object.assign(summary, { upstream, digest, leasesDigest })
}
