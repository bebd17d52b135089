import {
  containersOf,
  findContainer,
  type Container,
  type Pod,
} from '../../../../src/tools/kubernetes/model/pod.ts'

/**
 * What other injectors do to a Pod, as far as it matters to ours. Each returns a changed copy, and
 * leaves a Pod alone that has its proxy already.
 */
export type OtherInjector = (pod: Pod, native?: boolean) => Pod

const port = (name: string, containerPort: number) => ({ name, containerPort, protocol: 'TCP' })
const has = (pod: Pod, proxy: string) => findContainer(pod, proxy) !== undefined
const always = { restartPolicy: 'Always' }

/** The port at which Istio's agent responds to the kubelet. */
const AGENT = 15020

/**
 * Istio routes every probe through its agent, since the kubelet has no certificate for the mesh. If it is
 * called again, it does so for the containers that are new.
 */
export const istio: OtherInjector = (original, native = false) => {
  const pod = structuredClone(original)
  const present = findContainer(pod, 'istio-proxy')?.container.env?.[0]
  if (present) {
    const more = containersOf(pod).flatMap(({ container }) => leadThroughAgent(container))
    const before = JSON.parse(present.value ?? '') as object
    present.value = JSON.stringify({ ...Object.fromEntries(more), ...before })
    return pod
  }
  const annotations = ((pod.metadata ??= {}).annotations ??= {})
  const excluded = annotations['traffic.sidecar.istio.io/excludeInboundPorts']
  const own = pod.spec.initContainers ?? []
  const asked = Object.fromEntries([...own, ...pod.spec.containers].flatMap(leadThroughAgent))
  const setup = {
    name: 'istio-init',
    image: 'istio/proxyv2',
    args: [
      'istio-iptables',
      '-b',
      '*',
      '-d',
      ['15090,15021', AGENT, excluded].filter(Boolean).join(','),
    ],
  }
  const proxy = {
    name: 'istio-proxy',
    image: 'istio/proxyv2',
    args: ['proxy', 'sidecar'],
    ports: [port('http-envoy-prom', 15090)],
    env: [{ name: 'ISTIO_KUBE_APP_PROBERS', value: JSON.stringify(asked) }],
    readinessProbe: { httpGet: { path: '/healthz/ready', port: 15021 } },
  }
  annotations['sidecar.istio.io/status'] = '{"containers":["istio-proxy"]}'
  pod.spec.initContainers = native ? [setup, { ...proxy, ...always }, ...own] : [...own, setup]
  if (!native) pod.spec.containers.push(proxy)
  return pod
}

function leadThroughAgent(container: Container): [string, object][] {
  if (container.name === 'istio-proxy') return []
  const paths = { startupProbe: 'startupz', readinessProbe: 'readyz', livenessProbe: 'livez' }
  return (['startupProbe', 'readinessProbe', 'livenessProbe'] as const).flatMap((kind) => {
    const probe = container[kind]
    if (!probe?.httpGet || probe.httpGet.port === AGENT) return []
    const name = probe.httpGet.port
    const number = container.ports?.find((one) => one.name === name)?.containerPort ?? name
    const path = `/app-health/${container.name}/${paths[kind]}`
    const httpGet = { ...probe.httpGet, port: number }
    container[kind] = { ...probe, httpGet: { ...probe.httpGet, path, port: AGENT } }
    return [[path, { httpGet, timeoutSeconds: 1 }]]
  })
}

/** Linkerd puts its proxy first, so that the app waits for it. */
export const linkerd: OtherInjector = (original, native = false) => {
  if (has(original, 'linkerd-proxy')) return original
  const pod = structuredClone(original)
  const skipped = pod.metadata?.annotations?.['config.linkerd.io/skip-inbound-ports']
  const setup = {
    name: 'linkerd-init',
    image: 'linkerd/proxy',
    args: ['--inbound-ports-to-ignore', ['4190,4191', skipped ?? '4567,4568'].join(',')],
  }
  const proxy = {
    name: 'linkerd-proxy',
    image: 'linkerd/proxy',
    ports: [port('linkerd-proxy', 4143), port('linkerd-admin', 4191)],
    readinessProbe: { httpGet: { path: '/ready', port: 4191 } },
  }
  const own = pod.spec.initContainers ?? []
  pod.spec.initContainers = native ? [setup, { ...proxy, ...always }, ...own] : [...own, setup]
  if (!native) pod.spec.containers.unshift(proxy)
  return pod
}

/** Dapr tells every container where its API is. */
export const dapr: OtherInjector = (original, native = false) => {
  if (has(original, 'daprd')) return original
  const pod = structuredClone(original)
  for (const container of pod.spec.containers) {
    container.env = [...(container.env ?? []), { name: 'DAPR_HTTP_PORT', value: '3500' }]
  }
  const appPort = pod.metadata?.annotations?.['dapr.io/app-port'] ?? '0'
  const proxy = {
    name: 'daprd',
    image: 'daprio/daprd',
    args: ['/daprd', '--app-port', appPort],
    ports: [
      port('dapr-http', 3500),
      port('dapr-grpc', 50001),
      port('dapr-internal', 50002),
      port('dapr-metrics', 9090),
    ],
  }
  if (native)
    pod.spec.initContainers = [...(pod.spec.initContainers ?? []), { ...proxy, ...always }]
  else pod.spec.containers.push(proxy)
  return pod
}

/**
 * An injector that ours does not know. It inserts its container first, sets the user of every
 * container, and adds a probe of the port `http` to the app.
 */
export const careless: OtherInjector = (original) => {
  if (has(original, 'agent')) return original
  const pod = structuredClone(original)
  for (const container of pod.spec.containers) {
    container.securityContext = { runAsUser: 1000 }
    if (container.name === 'app')
      container.readinessProbe = { httpGet: { path: '/', port: 'http' } }
  }
  pod.spec.containers.unshift({ name: 'agent', image: 'agent', ports: [port('agent-http', 7000)] })
  return pod
}
