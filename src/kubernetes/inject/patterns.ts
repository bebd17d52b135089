/** Warns about the path patterns of a Pod's sidecar, injected or not. Pure. */
import { splitPatterns } from '../../config/normalize.ts'
import { pathWarning } from '../../config/placeholders.ts'
import type { Container, Pod } from '../model/pod.ts'
import { findSidecar } from './sidecar.ts'

export function patternWarnings(pod: Pod): string[] {
  const sidecar = findSidecar(pod)?.container
  if (sidecar === undefined) return []
  return patternsOf(sidecar).flatMap((pattern) => {
    // Kubernetes reads $$ as $.
    const warning = pathWarning(pattern.trim().replaceAll('$$', '$'))
    return warning === undefined ? [] : `scope ${warning}`
  })
}

function patternsOf({ args, env }: Container): string[] {
  const flags = (args ?? []).flatMap((argument, i, all) =>
    all[i - 1] === '--scope' ? argument : (/^--scope=(.*)$/.exec(argument)?.[1] ?? []),
  )
  const variable = env?.find(({ name }) => name === 'FENCING_PROXY_SCOPE')?.value
  return flags.length === 0 && typeof variable === 'string'
    ? splitPatterns(variable)
    : flags.flatMap(splitPatterns)
}
