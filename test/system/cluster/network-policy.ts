import assert from 'node:assert/strict'
import type { INetworkPolicy } from 'kubernetes-models/networking.k8s.io/v1/NetworkPolicy'
import type { Allowed } from './pod-network.ts'

interface Labelled {
  readonly ip: string
  readonly labels: Readonly<Record<string, string>>
}

/**
 * The connections that NetworkPolicies let into a Pod. Undefined if no policy is about it: then all may
 * come in.
 */
export function allowedInto(
  pod: Labelled,
  policies: readonly object[],
  all: Iterable<Labelled>,
): Allowed[] | undefined {
  const about = (policies as INetworkPolicy[]).filter(({ spec }) => {
    return selects(spec?.podSelector, pod) && (spec?.policyTypes ?? ['Ingress']).includes('Ingress')
  })
  if (about.length === 0) return undefined
  return about.flatMap(({ spec }) =>
    (spec?.ingress ?? []).flatMap(({ ports = [{}], from }) => {
      const sources = from?.flatMap(({ podSelector, namespaceSelector, ipBlock }) => {
        assert.ok(podSelector && !namespaceSelector && !ipBlock, 'this network knows podSelector')
        return [...all].filter((one) => selects(podSelector, one)).map(({ ip }) => ip)
      })
      return ports.flatMap(({ port }) => {
        assert.notEqual(typeof port, 'string', 'this network knows ports by number')
        const number = port === undefined ? undefined : Number(port)
        return (sources ?? [undefined]).map((source) => ({ port: number, source }))
      })
    }),
  )
}

function selects(
  selector: { matchLabels?: Record<string, string>; matchExpressions?: unknown } | undefined,
  { labels }: Labelled,
): boolean {
  assert.equal(selector?.matchExpressions, undefined, 'this network knows matchLabels')
  return Object.entries(selector?.matchLabels ?? {}).every(([key, value]) => labels[key] === value)
}
