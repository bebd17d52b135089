/** Warns about a `shutdownDelay` in a sidecar, injected or not, that stops after its app. Pure. */
import { parseDuration } from '../../../base/duration.ts'
import { sidecarDelayWarning } from '../../../config/shutdown-delay.ts'
import type { SidecarSettings } from './sidecar-settings.ts'

export function delayWarnings(settings: SidecarSettings | undefined): string[] {
  if (settings === undefined) return []
  // A preStop hook holds the SIGTERM back.
  const stopsLast = settings.list === 'initContainers' || settings.container.lifecycle?.preStop
  const ms = parseDuration(settings.text('shutdownDelay') ?? '') ?? 0
  if (!stopsLast || ms === 0) return []
  const configMap = settings.configMapOf('shutdownDelay')
  return [`${configMap === undefined ? '' : `ConfigMap ${configMap}: `}${sidecarDelayWarning(ms)}`]
}
