/** Warns about the path patterns of a Pod's sidecar, injected or not. Pure. */
import { pathWarning } from '../../config/placeholders.ts'
import { findContainer, type Container, type Pod } from '../model/pod.ts'
import { SIDECAR } from './sidecar.ts'

export function patternWarnings(pod: Pod): string[] {
  const sidecar = findContainer(pod, SIDECAR)?.container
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
  return flags.length === 0 && typeof variable === 'string' ? variable.split(',') : flags
}
