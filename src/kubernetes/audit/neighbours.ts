/**
 * The other containers of a fenced Pod, such as a proxy for authentication. They reach the app over loopback, where no
 * NetworkPolicy applies. Pure.
 *
 * The audit knows no program's syntax. It looks for local addresses and port numbers in a container's command line, variables and
 * ConfigMaps.
 */
import { isOtherSidecar } from '../inject/mesh.ts'
import type { PodFence } from '../inject/pod-fence.ts'
import { carriesNoHttp, isMonitor, namesMonitoring } from '../inject/protocol.ts'
import { findSidecar } from '../inject/sidecar.ts'
import { environmentOf, filesOf, type ConfigMaps } from '../model/environment.ts'
import { isTcp, runningContainers, type Container, type Pod, type Port } from '../model/pod.ts'

export interface Neighbour {
  readonly name: string
  readonly ports: readonly Port[]
  /** Where its requests go. A monitor only reads. With `elsewhere`, the app's usual port is no way around the fence. */
  readonly calls: 'app' | 'fence' | 'monitor' | 'elsewhere' | 'unknown'
}

export function findNeighbours(pod: Pod, fence: PodFence, configMaps: ConfigMaps): Neighbour[] {
  const sidecar = findSidecar(pod)?.container
  const others = runningContainers(pod).filter((one) => one !== sidecar && !isOtherSidecar(one))
  const declaring = (number: number | undefined) =>
    others.find(({ ports }) => ports?.some(({ containerPort }) => containerPort === number))
  const app =
    declaring(fence.appPort) ??
    declaring(fence.proxyPort) ??
    others.find(({ ports }) => (ports ?? []).length === 0) ??
    others[0]
  // The app's usual port leads to the fence, and the app has moved to one that the Pod does not declare.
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

/** Without a scheme, 0.0.0.0 is an address to listen on. */
const LOCAL_ADDRESS = new RegExp(
  String.raw`http://(?:${LOOPBACK}|0\.0\.0\.0)(?::(\d+)|(?![\w.:-]))|(?<![\w.-])${LOOPBACK}:(\d+)`,
  'gi',
)

/** A proxy may ask for the app's health too, so only a URL of metrics shows that a container is an exporter. */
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

/** Whether the number stands alone, as in `port_value: 9000`, and not after the name of a host. */
function namesNumber(text: string, port: number | undefined): boolean {
  return (
    port !== undefined && new RegExp(String.raw`(?<![\w.-]|[\w\]]:)${port}(?![\w.])`).test(text)
  )
}
