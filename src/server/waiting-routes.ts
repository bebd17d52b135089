/**
 * Reports the routes whose writes wait after a rename, or because the route has begun to enforce.
 * Such writes have reached no scope yet.
 */
import type { Conditions } from '../model/conditions.ts'
import { groupsByKey, unique } from '../base/lists.ts'
import type { Replica } from '../core/fence/replica/replica.ts'
import type { DrainCause, ScopeRenames } from '../core/fence/scope-renames.ts'
import type { Holds } from '../core/hold/holds.ts'
import type { LiveSettings } from './settings.ts'

interface Sources {
  readonly settings: LiveSettings
  readonly renames: ScopeRenames
  readonly replica: Replica
  readonly holds: Holds
}

const DRAINING: Record<DrainCause, string> = {
  renamed: 'these routes wait until the writes from before the reload have ended and settled',
  unfenced:
    'these routes have begun to enforce, and wait until the earlier unfenced writes have ended and settled',
  unknown:
    'these routes wait as after a crash, because the proxy started without its store, and an earlier run may have forwarded writes without fencing',
}
const DISPUTED =
  'these routes refuse writes while another replica or an earlier run may write under other scope names'
const UNFENCED_ELSEWHERE =
  'these routes refuse writes until no other replica or earlier run forwards them without fencing, and those writes have settled'

/** Returns a function that logs a wait for unfenced writes at once. Call it after a reload. */
export function reportWaitingRoutes(sources: Sources, conditions: Conditions): () => void {
  const { settings, renames, replica, holds } = sources
  const waitOf = (route: string): string | undefined => {
    const cause = holds.ofSettings({ labels: [route] })?.cause
    if (cause === 'draining') return renames.drainCause && DRAINING[renames.drainCause]
    if (cause !== 'disputed') return undefined
    if (holds.isUnfencedElsewhere(route)) return UNFENCED_ELSEWHERE
    // The session of a command such as `store resume` blocks all routes too, but renames nothing.
    const isRename = replica.disputedNames.some(({ names }) => Object.keys(names).length > 0)
    return isRename ? DISPUTED : undefined
  }
  const reported = new Map<string, string>()
  const check = () => {
    const enforcing = settings.current.config.routes.filter(({ mode }) => mode === 'enforce')
    const waiting = groupsByKey(unique(enforcing.map(({ path }) => path)), waitOf)
    for (const message of [DISPUTED, UNFENCED_ELSEWHERE, ...Object.values(DRAINING)]) {
      const routes = waiting.get(message)
      const cause = `${message}: ${routes?.join(', ')}`
      if (reported.get(message) === cause) continue
      reported.set(message, cause)
      const code = message === DRAINING.unknown ? 'storeWasLate' : 'routesWaiting'
      const isDispute = message === DISPUTED || message === UNFENCED_ELSEWHERE
      const leftMs = () =>
        Math.ceil(isDispute ? replica.status.reportedSettlingMs : renames.settlingMs)
      const line = { event: 'routes_waiting', routes, settleMs: leftMs() || undefined }
      if (routes === undefined) conditions.clear(code, message)
      else conditions.raise(code, line, message, { subject: message, cause, leftMs })
    }
  }
  conditions.addCheck(check)
  replica.onSessionsChanged(check)
  return () => {
    if (renames.drainCause === 'unfenced') check()
  }
}
