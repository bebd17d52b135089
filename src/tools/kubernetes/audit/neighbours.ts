/**
 * Finds the neighbours in a fenced Pod: the containers other than the app and the sidecars, such as
 * an authentication proxy. They reach the app over loopback, where no NetworkPolicy applies. Pure.
 *
 * The audit does not parse any program's configuration. It searches a container's command line,
 * variables and ConfigMaps for local addresses and port numbers.
 */
import { isOtherSidecar } from '../inject/mesh.ts'
import type { PodFence } from '../inject/pod-fence.ts'
import { carriesNoHttp, isMonitor, namesMonitoring } from '../inject/protocol.ts'
import { SIDECAR } from '../inject/sidecar.ts'
import { environmentOf, filesOf, type ConfigMaps } from '../model/environment.ts'
import { isTcp, runningContainers, type Container, type Pod, type Port } from '../model/pod.ts'

export interface Neighbour {
  readonly name: string
  readonly ports: readonly Port[]
  /**
   * Where the container sends its requests. A `monitor` only reads. `elsewhere` means that no call
   * to the app was found, and that either the app's usual port does not bypass the fence or the
   * container looks like a database.
   */
  readonly calls: 'app' | 'fence' | 'monitor' | 'elsewhere' | 'unknown'
}

export function findNeighbours(pod: Pod, fence: PodFence, configMaps: ConfigMaps): Neighbour[] {
  const others = runningContainers(pod).filter(
    (one) => one.name !== SIDECAR && !isOtherSidecar(one),
  )
  const declaring = (number: number | undefined) =>
    others.find(({ ports }) => ports?.some(({ containerPort }) => containerPort === number))
  const app =
    declaring(fence.appPort) ??
    declaring(fence.proxyPort) ??
    others.find(({ ports }) => (ports ?? []).length === 0) ??
    others[0]
  // Whether the proxy listens on the app's usual port, and the app has moved to an undeclared one.
  const hasMoved = app === declaring(fence.proxyPort) && declaring(fence.appPort) === undefined

  const callsOf = (container: Container): Neighbour['calls'] => {
    if (isMonitor(container)) return 'monitor'
    const { localPort, proxyPort, entryPort } = fence
    const whole = textOf(pod, container, configMaps)
    const text = whole.replace(READ_ONLY_URL, '')
    if (namesAddress(text, localPort)) return 'app'
    if (namesNumber(text, localPort)) return 'unknown'
    if ([proxyPort, entryPort].some((port) => namesAddress(text, port) || namesNumber(text, port)))
      return 'fence'
    if (namesAddress(whole.replace(HEALTH_URL, ''), localPort)) return 'monitor'
    const isDatabase = container.ports?.length && container.ports.every(carriesNoHttp)
    return hasMoved || isDatabase || localPort === undefined ? 'elsewhere' : 'unknown'
  }
  return others
    .filter((container) => container !== app)
    .map((container) => ({
      name: container.name,
      ports: (container.ports ?? []).filter(isTcp),
      calls: callsOf(container),
    }))
}

/** Whether the port serves metrics, by its own name or by the one that a Service gives it. */
export function isForMetrics({ ports }: Neighbour, number: number, alias?: string | null): boolean {
  const own = ports.find(({ containerPort }) => containerPort === number)?.name
  return [own, alias].some((name) => namesMonitoring(name ?? ''))
}

const LOOPBACK = String.raw`(?:127(?:\.\d+){3}|localhost|\[(?:::1|127\.0\.0\.1)\])`

/**
 * Matches a local address. 0.0.0.0 counts only in a URL, because without a scheme it is an address
 * to listen on.
 */
const LOCAL_ADDRESS = new RegExp(
  String.raw`http://(?:${LOOPBACK}|0\.0\.0\.0)(?::(\d+)|(?![\w.:-]))|(?<![\w.-])${LOOPBACK}:(\d+)`,
  'gi',
)

/**
 * Matches the URL of a health check. Unlike a metrics URL, it does not show that a container is an
 * exporter, because a proxy may check the app's health too.
 */
const HEALTH_URL = /http:\/\/[^\s/]+\/(?:health|ready|live)\w*/g
const READ_ONLY_URL =
  /http:\/\/[^\s/]+\/(?:(?:health|ready|live)\w*|metrics|\w+[_-]status|actuator\/prometheus)\b/g

function textOf(pod: Pod, container: Container, configMaps: ConfigMaps): string {
  const { command, args, variables } = environmentOf(container, configMaps)
  const files = filesOf(pod, container, configMaps).map(({ text }) => text)
  return [...command, ...args, ...Object.values(variables), ...files].join('\n')
}

function namesAddress(text: string, port: number | undefined): boolean {
  return [...text.matchAll(LOCAL_ADDRESS)].some(
    ([, inUrl, bare]) => Number(inUrl ?? bare ?? 80) === port,
  )
}

/**
 * Whether the text contains the port as a bare number, as in `port_value: 9000`, and not after a
 * host name.
 */
function namesNumber(text: string, port: number | undefined): boolean {
  return (
    port !== undefined && new RegExp(String.raw`(?<![\w.-]|[\w\]]:)${port}(?![\w.])`).test(text)
  )
}
