/**
 * Fits our containers into a Pod's own `spec.resources`, which stay as the user set them. Pure.
 *
 * The API server refuses a Pod whose containers together request more than the Pod, or in which one
 * has a higher limit than the Pod. Amounts are lowered and not omitted, because a LimitRange would
 * fill in its defaults.
 */
import { containersOf, type Container, type Pod } from '../model/pod.ts'
import { parseQuantity } from '../model/quantity.ts'
import { REDIRECT, SIDECAR } from './sidecar.ts'

const RESOURCES = ['cpu', 'memory'] as const
type Resource = (typeof RESOURCES)[number]

/**
 * Lowers the requests and limits of `ours` to fit the Pod's. `beside` is our other container, if
 * both run at the same time.
 */
export function fitResources(pod: Pod, ours: Container, beside?: Container): Container {
  const budget = pod.spec.resources
  const fitted = {
    requests: { ...ours.resources?.requests },
    limits: { ...ours.resources?.limits },
  }
  for (const resource of RESOURCES) {
    const request = amountOf(budget?.requests, resource)
    const limit = amountOf(budget?.limits, resource)
    const total = request ?? limit
    if (total === undefined) continue
    const used = requestedByOthers(pod, resource)
    const room = Math.max(0, total - used - requestOf(beside, resource))
    for (const [amounts, most] of [
      [fitted.requests, room],
      [fitted.limits, limit ?? Infinity],
    ] as const) {
      // The Pod's request defaults to its limit only while no container has a request or a limit.
      if (request === undefined && used === 0) Reflect.deleteProperty(amounts, resource)
      else if ((amountOf(amounts, resource) ?? 0) > most) amounts[resource] = format(most, resource)
    }
  }
  return { ...ours, resources: fitted }
}

/** Returns a warning if fitting has lowered the sidecar's requests. Otherwise returns ''. */
export function warnOfResources(wanted: Container, fitted: Container): string {
  const short = RESOURCES.filter((one) => requestOf(fitted, one) < requestOf(wanted, one))
  if (short.length === 0) return ''
  const needs = short.map((one) => `${format(requestOf(wanted, one), one)} of ${one}`)
  return `the sidecar shares the Pod's spec.resources: leave it ${needs.join(' and ')}`
}

/**
 * Returns a warning if `sidecar` makes the Pod lose the QoS class Guaranteed. The Pod may already
 * contain our containers.
 */
export function warnOfClass(pod: Pod, sidecar: Container): string {
  // The class follows from the Pod's own resources, if it has any.
  const { requests, limits } = pod.spec.resources ?? {}
  const hasOwn = RESOURCES.some((one) => (requests?.[one] ?? limits?.[one]) !== undefined)
  const wasGuaranteed = containersOf(pod).every(
    ({ container }) => [SIDECAR, REDIRECT].includes(container.name) || isGuaranteed(container),
  )
  if (hasOwn || !wasGuaranteed || isGuaranteed(sidecar)) return ''
  const equal = RESOURCES.map(
    (one) => `${one}-request: "${String(sidecar.resources?.limits?.[one])}"`,
  )
  return `the sidecar requests less than its limits, which changes the Pod's QoS class from Guaranteed to Burstable: to keep the class, set ${equal.join(' and ')}`
}

function isGuaranteed(container: Container): boolean {
  return RESOURCES.every((resource) => {
    const limit = amountOf(container.resources?.limits, resource) ?? 0
    return limit > 0 && requestOf(container, resource) === limit
  })
}

/**
 * The effective request of the containers that are not ours. Native sidecars run all the time.
 * Other init containers run one at a time, before the app.
 */
function requestedByOthers(pod: Pod, resource: Resource): number {
  let [sidecars, main, init] = [0, 0, 0]
  for (const { list, container } of containersOf(pod)) {
    if ([SIDECAR, REDIRECT].includes(container.name)) continue
    const request = requestOf(container, resource)
    if (list === 'containers') main += request
    else if (container.restartPolicy === 'Always') sidecars += request
    else init = Math.max(init, request)
  }
  return sidecars + Math.max(main, init)
}

function requestOf(container: Container | undefined, resource: Resource): number {
  const { requests, limits } = container?.resources ?? {}
  return amountOf(requests, resource) ?? amountOf(limits, resource) ?? 0
}

/** The amount in thousandths, which is the precision of Kubernetes. */
function amountOf(amounts: Record<string, unknown> | null | undefined, resource: Resource) {
  const amount = parseQuantity(String(amounts?.[resource]))
  return amount === undefined ? undefined : Math.round(amount * 1000)
}

function format(thousandths: number, resource: Resource): string {
  if (thousandths === 0) return '0'
  if (resource === 'cpu') return `${thousandths}m`
  const bytes = Math.floor(thousandths / 1000)
  return bytes % 2 ** 20 === 0 ? `${bytes / 2 ** 20}Mi` : String(bytes)
}
