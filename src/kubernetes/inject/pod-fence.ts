/** Reads the fence that a Pod already has. Pure. */
import {
  findContainer,
  isTcp,
  isWithin,
  type Container,
  type Pod,
  type Volume,
} from '../model/pod.ts'
import { POD_ADDRESS } from './app-address.ts'
import { ADMIN_PORT_NAME, DATA, findSidecar, OWN_PORT_NAME, REDIRECT, STORE } from './sidecar.ts'

/** The fence of a Pod, read from its containers, injected or not. */
export interface PodFence {
  readonly proxyPort: number
  /** The name that the sidecar gives to that port, if it declares it. */
  readonly portName: string | undefined
  /** The port that clients connect to: the app's, if it is redirected. */
  readonly entryPort: number
  /** The app's port, unless it listens on a Unix socket. */
  readonly appPort: number | undefined
  /**
   * The app's port, if connections from outside the Pod reach it. They do not if they are redirected
   * to the proxy.
   */
  readonly openPort: number | undefined
  /** Whether the sidecar is an init container. Some network plugins do not find its port by name. */
  readonly native: boolean
  /** The volume with the app's socket, if it listens on one. */
  readonly socketVolume: string | undefined
  /** The volume with the marks; undefined if a StatefulSet is going to add it, or if the store is shared. */
  readonly storeVolume: Volume | undefined
  /**
   * The store that replicas share, such as `postgres jobs_api (Secret jobs-db-app)`. Pods with the same one
   * are one fence. Undefined if the Pod has a store of its own.
   */
  readonly sharedStore: string | undefined
}

/** Undefined if no container has the name of our sidecar and runs the proxy. */
export function readFence(pod: Pod): PodFence | undefined {
  const placed = findSidecar(pod)
  if (placed === undefined || hasItems(placed.container.command)) return undefined
  const { container, list } = placed
  const upstream = settingOf(container, 'upstream')
  if ((upstream ?? settingOf(container, 'config')) === undefined) return undefined

  const declared = (container.ports ?? []).filter(({ name }) => name !== ADMIN_PORT_NAME)
  const proxyPort = portIn(settingOf(container, 'listen')) ?? declared[0]?.containerPort ?? 8080
  const volumeOf = (path: string) =>
    container.volumeMounts?.find(({ mountPath }) => isWithin(path, mountPath))?.name
  const socket = /^unix:(.*)$/.exec(upstream ?? '')?.[1]
  const storeVolume = volumeOf(settingOf(container, 'data') ?? DATA)
  const appPort = appPortOf(pod, upstream)
  const sharedStore = readSharedStore(pod, container)
  const isRedirected = findContainer(pod, REDIRECT) !== undefined
  return {
    proxyPort,
    portName: declared.find((port) => port.containerPort === proxyPort)?.name ?? undefined,
    entryPort: isRedirected ? (appPort ?? proxyPort) : proxyPort,
    appPort,
    openPort: isRedirected ? undefined : appPort,
    native: list === 'initContainers',
    socketVolume: socket === undefined ? undefined : volumeOf(socket),
    storeVolume:
      sharedStore === undefined
        ? pod.spec.volumes?.find(({ name }) => name === storeVolume)
        : undefined,
    sharedStore,
  }
}

/** Whether the sidecar forwards every write. A `mode: observe` in its configuration file cannot be seen here. */
export function observes(pod: Pod): boolean {
  return findSidecar(pod)?.container.args?.includes('--observe') ?? false
}

/**
 * Whether the sidecar has taken over the name of the app's port, but not its number. With any other
 * steering, clients use the ports that they used before, or the user routes them.
 */
export function takesOverName({ portName, proxyPort, appPort }: PodFence): boolean {
  const hasOtherNumber = appPort !== undefined && appPort !== proxyPort
  return hasOtherNumber && ![undefined, OWN_PORT_NAME].includes(portName)
}

function readSharedStore(pod: Pod, sidecar: Container): string | undefined {
  const valueOf = (variable: string) => {
    const value = sidecar.env?.find(({ name }) => name === variable)?.value
    return typeof value === 'string' ? value : undefined
  }
  const place = valueOf(STORE.schema) ?? valueOf(STORE.prefix)
  if (place === undefined) return undefined
  const folder = valueOf(STORE.secret)
  const mount = sidecar.volumeMounts?.find(({ mountPath }) => mountPath === folder)
  const volume = pod.spec.volumes?.find(({ name }) => name === mount?.name)
  const secret = volume?.secret?.secretName ?? volume?.projected?.sources?.[0]?.secret?.name
  // The same name in two databases is two fences.
  return `${valueOf(STORE.type) ?? ''} ${place}${secret ? ` (Secret ${secret})` : ''}`
}

function hasItems(value: unknown): boolean {
  return Array.isArray(value) && value.length > 0
}

/** A setting of the proxy: from `--name value`, `--name=value`, or its variable. */
function settingOf({ args, env }: Container, name: string): string | undefined {
  const flag = `--${name}`
  const at = (args ?? []).findLastIndex((one) => one === flag || one.startsWith(`${flag}=`))
  const found = args?.[at]
  if (found !== undefined) return found === flag ? args?.[at + 1] : found.slice(flag.length + 1)
  const variable = env?.find((one) => one.name === `FENCING_PROXY_${name.toUpperCase()}`)?.value
  return typeof variable === 'string' ? variable : undefined
}

function portIn(address: string | undefined): number | undefined {
  const digits = /:(\d+)\/?$/.exec(address ?? '')?.[1]
  return digits === undefined ? undefined : Number(digits)
}

/** Where the app listens in this Pod. If only the configuration file says so, its first port counts. */
function appPortOf(pod: Pod, upstream: string | undefined): number | undefined {
  if (upstream === undefined) {
    const others = pod.spec.containers.filter((one) => one !== findSidecar(pod)?.container)
    return others.flatMap(({ ports }) => ports ?? []).find(isTcp)?.containerPort
  }
  if (upstream.includes(POD_ADDRESS)) return portIn(upstream)
  const [, tls, host] =
    /^http(s?):\/\/(127\.[\d.]+|localhost|\[::1\])(?=[:/]|$)/.exec(upstream) ?? []
  return host === undefined ? undefined : (portIn(upstream) ?? (tls === 's' ? 443 : 80))
}
