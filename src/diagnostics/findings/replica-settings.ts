/** Finds replicas that do not fence the same writes under the same scopes. Pure. */
import { unique } from '../../base/lists.ts'
import { differingSettings } from '../routes/fencing-settings.ts'
import type { Evidence, ReplicaReport } from './evidence.ts'
import type { Finding } from './finding.ts'

/** A change should reach the next replica within this time. */
const ROLLOUT_STEP_MS = 2 * 60_000

export function* judgeReplicaSettings({ reports, sessions = [] }: Evidence): Iterable<Finding> {
  const [own, ...others] = reports
  if (own === undefined) return
  const differing = others.flatMap(({ replica = '', modes, fencing }) => {
    if (own.fencing !== undefined && fencing !== undefined) {
      const settings = differingSettings(own.fencing.digests, fencing.digests)
      return settings.length > 0 ? { replica, settings } : []
    }
    // A replica of 0.3.0 reports only its modes, but its session says how it names scopes.
    const hasOtherNames = sessions.some((one) => one.address === replica && one.hasOtherNames)
    return hasOtherNames || modes !== own.modes ? { replica, settings: [] } : []
  })
  if (differing.length === 0) return
  yield {
    kind: 'modes_differ',
    severity: isRollout(reports) ? 'warning' : 'action',
    replicas: differing.map(({ replica }) => replica),
    settings: unique(differing.flatMap(({ settings }) => settings)),
  }
}

/** Whether a replica has just been reloaded with new settings, or has just joined replicas that have run for a while. */
function isRollout(reports: readonly ReplicaReport[]): boolean {
  const known = reports.flatMap(({ fencing }) => fencing ?? [])
  const recent = known.filter(({ ageMs }) => ageMs < ROLLOUT_STEP_MS)
  return recent.some(({ isReloaded }) => isReloaded || recent.length < known.length)
}
