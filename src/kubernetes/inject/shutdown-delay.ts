/** Finds a `shutdownDelay` in sidecars that stop after their app, injected or not. Pure. */
import { parseDuration } from '../../base/duration.ts'
import { readSettingsFile } from '../../config/file.ts'
import { sidecarDelayWarning } from '../../config/shutdown-delay.ts'
import type { Container, Pod } from '../model/pod.ts'
import { isMapping } from '../model/values.ts'
import { findSidecar } from './sidecar.ts'

/** A warning if the sidecar's variable sets a delay. */
export function variableDelayWarnings(pod: Pod): string[] {
  return warningsOf(delayVariableOf(findLastToStop(pod)))
}

/** The names of the ConfigMaps that can give the sidecar a delay. Its variable overrides them. */
export function delaySourcesOf(pod: Pod): string[] {
  const sidecar = findLastToStop(pod)
  if (sidecar === undefined || delayVariableOf(sidecar) !== undefined) return []
  return (pod.spec.volumes ?? [])
    .filter((volume) => sidecar.volumeMounts?.some(({ name }) => name === volume.name))
    .flatMap(({ configMap }) => configMap?.name ?? [])
}

/** The warnings for a sidecar that mounts a ConfigMap with this `data`. */
export function fileDelayWarnings(data: unknown): string[] {
  if (!isMapping(data)) return []
  return Object.entries(data).flatMap(([name, text]) => {
    // Most ConfigMaps belong to other programs, and need not be parsed.
    if (typeof text !== 'string' || !text.includes('shutdownDelay')) return []
    const file = readSettingsFile(name, { text })
    // The proxy reports the errors of its file.
    if ('errors' in file || !isMapping(file.settings)) return []
    return warningsOf(file.settings['shutdownDelay'])
  })
}

function warningsOf(delay: unknown): string[] {
  const ms = typeof delay === 'string' ? parseDuration(delay) : undefined
  return ms === undefined || ms === 0 ? [] : [sidecarDelayWarning(ms)]
}

/** The sidecar, if it is native or a preStop hook holds its SIGTERM back. */
function findLastToStop(pod: Pod): Container | undefined {
  const placed = findSidecar(pod)
  const isLast = placed?.list === 'initContainers' || Boolean(placed?.container.lifecycle?.preStop)
  return isLast ? placed?.container : undefined
}

function delayVariableOf(sidecar: Container | undefined): string | undefined {
  const variable = sidecar?.env?.find(({ name }) => name === 'FENCING_PROXY_SHUTDOWN_DELAY')
  return variable?.value ?? undefined
}
