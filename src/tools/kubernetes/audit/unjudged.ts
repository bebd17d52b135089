/**
 * Lists the app's other open ports. The audit cannot know what they serve, so its verdict does not
 * cover them. Pure.
 */
import { unique } from '../../../base/lists.ts'
import { isOtherSidecar } from '../inject/mesh.ts'
import { SIDECAR } from '../inject/sidecar.ts'
import { isTcp, runningContainers } from '../model/pod.ts'
import { isFenced, labels, type Fenced, type Subject } from './subject.ts'
import { isOpen, portsOf, targetOf } from './ports.ts'
import { relate } from './relations.ts'
import type { Objects } from './cluster.ts'

/** Returns one line for each group of Pods that have the same unjudged ports. */
export function describeUnjudgedPorts(cluster: Objects): string[] {
  const relations = relate(cluster)
  const targets = new Map<Subject, number[]>()
  for (const service of cluster.services) {
    const numbers = (service.spec.ports ?? [])
      .filter(isTcp)
      .map(targetOf)
      .filter((target) => typeof target === 'number')
    for (const subject of relations.podsOf(service))
      targets.set(subject, [...(targets.get(subject) ?? []), ...numbers])
  }
  const groups = new Map<string, Subject[]>()
  for (const subject of cluster.subjects.filter(isFenced)) {
    const open = otherPorts(subject, targets.get(subject) ?? [])
      .filter((number) => isOpen(relations.policiesOf(subject), subject.pod, number))
      .map((number) => describePort(subject, number))
    if (open.length === 0) continue
    const ports = `${open.length === 1 ? 'port' : 'ports'} ${open.join(', ')}`
    const group = groups.get(ports) ?? []
    group.push(subject)
    groups.set(ports, group)
  }
  return [...groups].map(
    ([ports, subjects]) =>
      `not judged: open ${ports} of ${labels(subjects)}; close any that accepts writes to the same data`,
  )
}

/**
 * The TCP ports that the app declares, and the `targets` of Services that no container declares.
 */
function otherPorts({ pod, fence, neighbours }: Fenced, targets: readonly number[]): number[] {
  const others = [SIDECAR, ...neighbours.map(({ name }) => name)]
  const ofApp = runningContainers(pod)
    .filter((container) => !others.includes(container.name) && !isOtherSidecar(container))
    .flatMap(({ ports }) => ports ?? [])
    .filter(isTcp)
    .map(({ containerPort }) => containerPort)
  const declared = portsOf(pod)
    .filter(isTcp)
    .map(({ containerPort }) => containerPort)
  return unique([...ofApp, ...targets.filter((number) => !declared.includes(number))])
    .filter((number) => number !== fence.appPort && number !== fence.proxyPort)
    .toSorted((a, b) => a - b)
}

function describePort({ pod }: Fenced, number: number): string {
  const name = portsOf(pod).find((port) => isTcp(port) && port.containerPort === number)?.name
  return name ? `${number} (${name})` : String(number)
}
