/**
 * The session of 1.0.4 does not say that it observes, and a replica with a new data directory has
 * no saved routes that would. So this asks the replicas of 1.0.4 for their modes. If one observes,
 * the enforcing routes wait until the last of them has gone, and then as after a crash.
 */
import { differingSettings, fencingSettingsOf } from '../explain/routes/fencing-settings.ts'
import type { Components } from './assemble.ts'

const ASK_EVERY_MS = 2_000

/** Call it before the replica starts. */
export function waitForOlderTrials(components: Components): void {
  const { replica, renames, settings, clock } = components
  let isWatching = false
  let isTrial = false
  const watch = async () => {
    isWatching = replica.status.olderReplicas.length > 0
    if (isWatching && !isTrial) isTrial = await findsTrial(components)
    if (isTrial)
      renames.awaitUnknownWrites(settings.current.announced.settleMs + ASK_EVERY_MS, 'unfenced')
    isTrial &&= isWatching
    if (!isWatching) return
    clock.after(ASK_EVERY_MS, () => {
      // After a stop, this must end. After an outage, the next change of the sessions resumes it.
      if (replica.isValid) void watch()
      else isWatching = false
    })
  }
  replica.onSessionsChanged(() => {
    if (!isWatching) void watch()
  })
}

/** Whether a replica of 1.0.4 has the same routes with other modes, or alone has `--observe`. */
async function findsTrial({ peerClient, replica, settings }: Components): Promise<boolean> {
  // The digests show no direction, so the difference might be this replica's own trial.
  if (settings.current.announced.unfenced !== undefined) return false
  const older = replica.status.olderReplicas
  const { replies = [] } = (await peerClient?.ask('report', undefined)) ?? {}
  const { config, fencing } = settings.current
  const trial = {
    ...config,
    unmatchedWrites: 'pass',
    observe: { unmatchedWrites: 'reject' },
  } as const
  const observing = fencingSettingsOf(trial, 0).digests['unmatchedWrites']
  return replies.some(({ replica: address, response }) => {
    // Releases before 1.0.4 may lack the digests.
    const digests = (response as Partial<typeof response>).fencing?.digests ?? {}
    const differing = older.includes(address) ? differingSettings(fencing.digests, digests) : []
    const hasFlag =
      differing.includes('unmatchedWrites') && digests['unmatchedWrites'] === observing
    return hasFlag || differing.includes('routes.mode')
  })
}
