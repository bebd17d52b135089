/** Warns about the routes of a Pod's sidecar, injected or not. Pure. */
import { valueAt } from '../../../config/explain.ts'
import { pathWarning } from '../../../config/placeholders.ts'
import { commaWarning } from '../../../config/warnings.ts'
import type { Pod } from '../model/pod.ts'
import { isList } from '../model/values.ts'
import { readSidecarSettings, type SidecarSettings } from './sidecar-settings.ts'

export const OBSERVING =
  'not fenced: the sidecar only observes, and forwards every write; to enforce, remove observe from the annotations, chart values or arguments'

export function routeWarnings(pod: Pod): string[] {
  const settings = readSidecarSettings(pod)
  return [...(settings?.observes === true ? [OBSERVING] : []), ...patternWarnings(settings)]
}

/**
 * Warns about the patterns given in flags and variables. The proxy itself warns about those in its
 * configuration file.
 */
export function patternWarnings(settings: SidecarSettings | undefined): string[] {
  const routes = settings?.value('routes')
  if (!isList(routes) || settings?.configMapOf('routes') !== undefined) return []
  const warningsOf = (name: string, pattern: unknown) => {
    const text = String(pattern).trim()
    const warning = pathWarning(text) ?? commaWarning(text)
    return warning === undefined ? [] : [`${name} ${warning}`]
  }
  return routes.flatMap((route) => {
    const names = valueAt(route, ['declare'])
    if (isList(names)) return names.flatMap((name) => warningsOf('declare', name))
    return warningsOf('scope', valueAt(route, ['path']))
  })
}
