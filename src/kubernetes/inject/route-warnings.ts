/** Warns about the routes of a Pod's sidecar, injected or not. Pure. */
import { splitList, splitPathList } from '../../config/normalize.ts'
import { pathWarning } from '../../config/placeholders.ts'
import { commaWarning } from '../../config/warnings.ts'
import type { Container, Pod } from '../model/pod.ts'
import { observes } from './pod-fence.ts'
import { findSidecar } from './sidecar.ts'

export const OBSERVING =
  'not fenced: the sidecar only observes, and forwards every write; to enforce, remove observe from the annotations, chart values or arguments'

export function routeWarnings(pod: Pod): string[] {
  return [...(observes(pod) ? [OBSERVING] : []), ...patternWarnings(pod)]
}

export function patternWarnings(pod: Pod): string[] {
  const sidecar = findSidecar(pod)?.container
  if (sidecar === undefined) return []
  const warningsOf = (name: string, split: (text: string) => string[]) =>
    valuesOf(sidecar, name)
      .flatMap(split)
      // Kubernetes reads $$ as $.
      .map((pattern) => pattern.trim().replaceAll('$$', '$'))
      .flatMap((pattern) => pathWarning(pattern) ?? commaWarning(pattern) ?? [])
      .map((warning) => `${name} ${warning}`)
  return [...warningsOf('scope', splitPathList), ...warningsOf('declare', splitList)]
}

/** The values of a repeatable flag, or else that of its variable. */
function valuesOf({ args, env }: Container, name: string): string[] {
  const flag = `--${name}`
  const values = (args ?? []).flatMap((argument, i, all) => {
    if (all[i - 1] === flag) return argument
    return argument.startsWith(`${flag}=`) ? argument.slice(flag.length + 1) : []
  })
  const variable = env?.find((one) => one.name === `FENCING_PROXY_${name.toUpperCase()}`)?.value
  return values.length === 0 && typeof variable === 'string' ? [variable] : values
}
