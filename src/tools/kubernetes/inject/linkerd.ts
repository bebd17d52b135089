/**
 * Linkerd's tunnel. Pure.
 *
 * Since Linkerd 2.18, a meshed client connects to the inbound port of the Pod's proxy, and names
 * its real port in a header. A NetworkPolicy sees only the inbound port, so it blocks every meshed
 * client or none. Clients connect directly only to the ports in the Pod's `skip-inbound-ports`
 * (createWeightedAddr in Linkerd's destination controller).
 */
import { environmentOf, NO_CONFIG_MAPS } from '../model/environment.ts'
import { findContainer, type Pod } from '../model/pod.ts'

export const LINKERD_PROXY = 'linkerd-proxy'
export const LINKERD_INJECT = 'linkerd.io/inject'
export const SKIPPED_PORTS = 'config.linkerd.io/skip-inbound-ports'
const INBOUND_POLICY = 'config.linkerd.io/default-inbound-policy'
const POLICY_VARIABLE = 'LINKERD2_PROXY_INBOUND_DEFAULT_POLICY'
export const DEFAULT_TUNNEL = 4143

/** Whether the Pod asks for Linkerd's proxy. Its namespace may ask instead, which is not seen. */
export function asksForLinkerd({ metadata }: Pod): boolean {
  return ['enabled', 'ingress'].includes(metadata?.annotations?.[LINKERD_INJECT] ?? '')
}

export function usesLinkerd(pod: Pod): boolean {
  return findContainer(pod, LINKERD_PROXY) !== undefined || asksForLinkerd(pod)
}

/**
 * The Pod's default inbound policy, if that refuses any client. The cluster's or the namespace's
 * shows only after Linkerd's injector has written it into its proxy's variable. The annotation
 * counts too, because it may have been added since.
 */
export function restrictivePolicyOf(pod: Pod): string | undefined {
  const proxy = findContainer(pod, LINKERD_PROXY)?.container
  const variable = proxy && environmentOf(proxy, NO_CONFIG_MAPS).variables[POLICY_VARIABLE]
  return [variable ?? '', pod.metadata?.annotations?.[INBOUND_POLICY] ?? ''].find(
    (policy) => !['', 'all-unauthenticated', 'audit'].includes(policy),
  )
}

export function skipsLinkerd({ metadata }: Pod, port: number): boolean {
  return (metadata?.annotations?.[SKIPPED_PORTS] ?? '').split(',').some((range) => {
    const [first = 0, last = first] = range.split('-').map(Number)
    return first <= port && port <= last
  })
}

/** The port through which meshed clients reach `port`; undefined if they connect directly. */
export function tunnelTo(pod: Pod, port: number): number | undefined {
  if (!usesLinkerd(pod) || skipsLinkerd(pod, port)) return undefined
  const proxy = findContainer(pod, LINKERD_PROXY)?.container
  return proxy?.ports?.find(({ name }) => name === LINKERD_PROXY)?.containerPort ?? DEFAULT_TUNNEL
}
