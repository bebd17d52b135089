/**
 * Finds the bypasses in the Services that Flagger makes from a Canary. Pure.
 *
 * Flagger overwrites those Services, so only the Canary can correct them. NetworkPolicies do not
 * count here, because Flagger gives its Pods another label, which a policy can miss.
 */
import type { AuditFinding } from './finding.ts'
import { resolvePort, targetOf } from './ports.ts'
import type { Borrower } from './cluster.ts'
import type { CanaryService } from './schemas.ts'
import type { Fenced } from './subject.ts'
import { describeForwarder, findForwarder } from './forwarders.ts'

export function checkCanary(canary: Borrower, fenced: readonly Fenced[]): AuditFinding[] {
  const { label: object, namespace, workload, service } = canary
  const subjects = fenced.filter((one) => one.workload === workload && one.namespace === namespace)
  const subject = subjects.find(({ live }) => !live) ?? subjects[0]
  if (service === undefined || subject === undefined) return []
  const { pod, fence, templatePorts } = subject
  const { openPort, proxyPort, portName } = fence
  const findings: AuditFinding[] = []
  const add = (way: AuditFinding['way'], message: string) =>
    findings.push({ way, object, message, isCertain: !subject.observes })

  const target = targetOf(service)
  const discovered = discoveredPorts(service, subject)
  for (const port of [target, ...discovered]) {
    const forwarder = findForwarder(subject, port)
    if (forwarder === undefined) continue
    add(
      'second-port',
      `Flagger's Services get port ${port}, which bypasses the fence of ${workload}, because ${describeForwarder(forwarder, subject)}`,
    )
  }
  if (openPort === undefined) return findings
  if (resolvePort(pod, target) === openPort) {
    add(
      typeof target === 'number' ? 'numeric-target-port' : 'app-port-targeted',
      `Flagger's Services get targetPort ${target}, which bypasses the fence of ${workload}: set spec.service.targetPort to ${portName ?? proxyPort}`,
    )
  }
  if (discovered.includes(openPort)) {
    add(
      'app-port-targeted',
      `with portDiscovery, Flagger's Services get the app's own port ${openPort}, which bypasses the fence of ${workload}: remove spec.service.portDiscovery`,
    )
  }
  // A headless Service maps no ports. Its clients use the port that it lists, or the declared one.
  const listed = [service.port, ...templatePorts.map(({ containerPort }) => containerPort)]
  if (service.headless === true && service.port !== proxyPort && listed.includes(openPort)) {
    add(
      'headless-service',
      `with headless, clients connect to port ${openPort} of the Pod itself, which bypasses the fence of ${workload}: remove spec.service.headless, or set spec.service.port to ${proxyPort}, and let clients use that port`,
    )
  }
  return findings
}

/**
 * The ports that `portDiscovery` adds: those of the template, except the target. Flagger reads the
 * template, so it does not see the names that the webhook gives to a Pod's ports.
 */
function discoveredPorts(service: CanaryService, { templatePorts }: Fenced): number[] {
  if (service.portDiscovery !== true) return []
  const target = targetOf(service)
  return templatePorts
    .filter(({ name, containerPort }) => name !== target && containerPort !== target)
    .map(({ containerPort }) => containerPort)
}
