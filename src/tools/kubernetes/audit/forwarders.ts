/** Finds the neighbour (neighbours.ts) that listens on a port of a fenced Pod. Pure. */
import { namesMonitoring } from '../inject/protocol.ts'
import { portsOf, resolvePort } from './ports.ts'
import type { Fenced } from './subject.ts'
import { isForMetrics, type Neighbour } from './neighbours.ts'

/** The neighbours that may serve an API on the port. `alias` is the port's name in the Service. */
export function neighboursAt(
  { pod, fence, neighbours }: Fenced,
  target: string | number,
  alias?: string | null,
): Neighbour[] {
  const number = resolvePort(pod, target)
  if (number === undefined || number === fence.appPort || number === fence.proxyPort) return []
  // If no container declares the port, any neighbour that declares no ports may listen there.
  const isDeclared = portsOf(pod).some(({ containerPort }) => containerPort === number)
  return neighbours
    .filter(({ ports }) =>
      isDeclared ? ports.some(({ containerPort }) => containerPort === number) : ports.length === 0,
    )
    .filter((neighbour) => !isForMetrics(neighbour, number, alias))
}

/**
 * Whether no container declares the port, and a neighbour that may call the app could be listening
 * there.
 */
export function isUnclaimed(
  subject: Fenced,
  target: string | number,
  alias?: string | null,
): boolean {
  const { pod, fence, neighbours } = subject
  const known = [fence.appPort, fence.proxyPort, ...portsOf(pod).map((port) => port.containerPort)]
  if (typeof target !== 'number' || known.includes(target) || namesMonitoring(alias ?? ''))
    return false
  if (neighboursAt(subject, target).some(({ calls }) => calls === 'app' || calls === 'monitor'))
    return false
  return neighbours.some(({ calls }) => calls !== 'fence' && calls !== 'elsewhere')
}

/** The container that passes requests from the port to the app, if one does. */
export function findForwarder(
  subject: Fenced,
  target: string | number,
  alias?: string | null,
): Neighbour | undefined {
  return neighboursAt(subject, target, alias).find(({ calls }) => calls === 'app')
}

export function describeForwarder({ name }: Neighbour, { fence }: Fenced): string {
  return `container ${name} names the app's own port ${fence.localPort ?? ''}: let it call port ${fence.proxyPort} instead`
}
