/** The containers that are added to a Pod: the sidecar, and the one that redirects. Pure. */
import { INSTALLED_DATA, VOLUME_ROOT_VARIABLE } from '../../config/volume.ts'
import { parseQuantity } from '../model/quantity.ts'
import { redirectRules } from './redirect.ts'
import {
  findContainer,
  isTcp,
  isWithin,
  type Container,
  type Mount,
  type Placed,
  type Pod,
  type Volume,
} from '../model/pod.ts'
import type { PodSettings } from './settings.ts'

export const SIDECAR = 'fencing-proxy'
export const REDIRECT = 'fence-redirect'
export const ADMIN_PORT_NAME = 'fence-admin'
/** The proxy port's name, unless it takes over the app's. No other container may have a port of this name. */
export const OWN_PORT_NAME = 'fence-http'
export const STORE_VOLUME = 'fence-store'
export const DATA_VOLUME = 'fence-data'
export const SECRET_VOLUME = 'fence-store-secret'
export const CONFIG_VOLUME = 'fence-config'
export const SOCKET_VOLUME = 'fence-socket'

export const DATA = INSTALLED_DATA
/** The mount path of the whole store volume. An earlier sidecar may have left its store in the root. */
export const VOLUME_ROOT = '/mnt/fence-volume'
const CONFIG = '/etc/fencing-proxy'
/** The mount path of the folder with the app's socket. */
export const APP_FOLDER = '/run/app'
/** The mount path of the Secret with the connection settings of a shared store. */
export const SECRET_FOLDER = '/run/store'
/** The user that distroless images call nonroot. The app is not likely to run as this user. */
const USER = 65532

export interface SidecarPlan {
  readonly wanted: PodSettings
  readonly image: string
  readonly native: boolean
  /** The name of the proxy port; undefined if the app's container declares that port. */
  readonly portName: string | undefined
  readonly proxyPort: number
  /** The app's address, in the syntax of `--upstream`. */
  readonly upstream: string
  /** The folder of the app's socket, if it listens on one. */
  readonly socketMount: Mount | undefined
  /** The data folder, and the root of its volume or the Secret of a shared store. */
  readonly storeMounts: readonly Mount[]
  readonly shutdownSeconds: number
  /** Whether the cluster gives the container its user. */
  readonly assignsUsers: boolean
}

export function sidecar(plan: SidecarPlan): Container {
  const { wanted, portName, proxyPort, socketMount } = plan
  const adminPort = wanted['admin-port']
  const routes = wanted.scope?.flatMap((pattern) => ['--scope', escapeArgument(pattern)]) ?? [
    '--config',
    `${CONFIG}/config.yaml`,
  ]
  return {
    name: SIDECAR,
    image: plan.image,
    args: [
      'serve',
      ...['--listen', `[::]:${proxyPort}`],
      ...['--admin', `[::]:${adminPort}`],
      ...['--upstream', plan.upstream],
      ...['--data', DATA],
      ...routes,
    ],
    env: [
      { name: 'FENCING_PROXY_SHUTDOWN_TIMEOUT', value: `${plan.shutdownSeconds}s` },
      ...settingsOf(wanted),
      // The root file system is read-only, and so is /tmp.
      { name: 'SQLITE_TMPDIR', value: DATA },
    ],
    ports: [
      ...(portName === undefined
        ? []
        : [{ name: portName, containerPort: proxyPort, protocol: 'TCP' }]),
      { name: ADMIN_PORT_NAME, containerPort: adminPort, protocol: 'TCP' },
    ],
    // The containers after a native sidecar start only when this probe has succeeded.
    startupProbe: probe('/healthz', adminPort, 1, 60),
    readinessProbe: probe('/readyz', adminPort, 5, 2),
    livenessProbe: probe('/healthz', adminPort, 10, 3),
    resources: {
      requests: { cpu: wanted['cpu-request'], memory: wanted['memory-request'] },
      limits: { cpu: wanted['cpu-limit'], memory: wanted['memory-limit'] },
    },
    securityContext: {
      allowPrivilegeEscalation: false,
      readOnlyRootFilesystem: true,
      runAsNonRoot: true,
      ...(plan.assignsUsers ? {} : { runAsUser: USER, runAsGroup: USER }),
      capabilities: { drop: ['ALL'] },
      seccompProfile: { type: 'RuntimeDefault' },
    },
    volumeMounts: [
      ...plan.storeMounts,
      ...(wanted.config === undefined
        ? []
        : [{ name: CONFIG_VOLUME, mountPath: CONFIG, readOnly: true }]),
      ...(socketMount === undefined ? [] : [socketMount]),
    ],
    ...(plan.native ? { restartPolicy: 'Always' } : {}),
  }
}

/** Translates annotations into environment variables, which override the settings of a ConfigMap. */
function settingsOf(wanted: PodSettings) {
  const { store, 'store-name': name = '', settle, leases, 'log-level': level } = wanted
  const variables = {
    [STORE.type]: store,
    [STORE.schema]: store === 'postgres' ? name.replaceAll('-', '_') : undefined,
    [STORE.prefix]: store === 'etcd' ? `/fencing/${name}/` : undefined,
    [STORE.secret]: store === 'sqlite' ? undefined : SECRET_FOLDER,
    [VOLUME_ROOT_VARIABLE]: store === 'sqlite' ? VOLUME_ROOT : undefined,
    // The data folder has a limit then, and the history has to fit.
    FENCING_PROXY_HISTORY_MAX_SIZE: store === 'sqlite' ? undefined : '64MB',
    FENCING_PROXY_FENCE_SETTLE: settle,
    FENCING_PROXY_LEASES: leases,
    FENCING_PROXY_LOG_LEVEL: level,
  }
  const given = Object.entries(variables).flatMap(([variable, value]) =>
    value === undefined ? [] : [{ name: variable, value }],
  )
  if (store === 'sqlite') return given
  const fieldRef = { apiVersion: 'v1', fieldPath: 'status.podIP' }
  return [...given, { name: 'FENCING_PROXY_ADVERTISE', valueFrom: { fieldRef } }]
}

/** The variables that identify the store. */
const STORE = {
  type: 'FENCING_PROXY_STORE_TYPE',
  schema: 'FENCING_PROXY_STORE_SCHEMA',
  prefix: 'FENCING_PROXY_STORE_PREFIX',
  secret: 'FENCING_PROXY_STORE_SECRET',
}

/** Escapes an argument for Kubernetes, which expands $(NAME) and reads $$ as $. */
function escapeArgument(argument: string): string {
  return argument.replaceAll('$', () => '$$')
}

/** Also sets the fields that have defaults, so that the API server returns the probe as it was written. */
function probe(path: string, port: number, periodSeconds: number, failureThreshold: number) {
  return {
    httpGet: { path, port, scheme: 'HTTP' },
    timeoutSeconds: 3,
    periodSeconds,
    successThreshold: 1,
    failureThreshold,
  }
}

/** The init container that redirects the app's port. Only it gets root and a capability. */
export function redirectContainer(image: string, appPort: number, proxyPort: number): Container {
  const resources = { cpu: '10m', memory: '32Mi' }
  return {
    name: REDIRECT,
    image,
    command: ['nft', redirectRules(appPort, proxyPort, USER)],
    resources: { requests: resources, limits: resources },
    securityContext: {
      allowPrivilegeEscalation: false,
      readOnlyRootFilesystem: true,
      runAsNonRoot: false,
      // Only a process of root gets the added capability.
      runAsUser: 0,
      runAsGroup: 0,
      capabilities: { drop: ['ALL'], add: ['NET_ADMIN'] },
      seccompProfile: { type: 'RuntimeDefault' },
    },
  }
}

/** The sidecar that the first release injected, under another name. Its manifests may be injected again. */
export function findLegacySidecar(pod: Pod): Placed | undefined {
  const placed = findContainer(pod, 'fence-proxy')
  const isOurs = placed?.container.ports?.some(({ name }) => name === ADMIN_PORT_NAME) === true
  return isOurs && findContainer(pod, SIDECAR) === undefined ? placed : undefined
}

/** Fields that the API server and other webhooks may set. They do not matter to the fence. */
const NOT_OURS = [
  'imagePullPolicy',
  'resizePolicy',
  'terminationMessagePath',
  'terminationMessagePolicy',
]

/**
 * Returns `ours` with the additions to `present` that others may make: fields that the API server
 * sets, mounts elsewhere (such as a service account's), and variables that the proxy does not read.
 * Any other addition is dropped, since a `command` or a privilege would change what the container is.
 */
export function rewrite(present: Container, ours: Container): Container {
  const kept = Object.entries(present).filter(([key]) => NOT_OURS.includes(key))
  const env = (present.env ?? []).filter(
    ({ name }) =>
      !name.startsWith('FENCING_PROXY_') && name !== VOLUME_ROOT_VARIABLE && !named(ours.env, name),
  )
  const mounts = (present.volumeMounts ?? []).filter(
    ({ mountPath }) =>
      ![DATA, VOLUME_ROOT, CONFIG, APP_FOLDER, SECRET_FOLDER].some((folder) =>
        isWithin(mountPath, folder),
      ),
  )
  const whole: Container = { ...ours, ...Object.fromEntries(kept) }
  if (env.length > 0) whole.env = [...(ours.env ?? []), ...env]
  if (mounts.length > 0) whole.volumeMounts = [...(ours.volumeMounts ?? []), ...mounts]
  whole.resources = keepSpelling(present.resources, ours.resources)
  // Where the cluster assigns users, it has done so before it calls the injector again.
  const runAsUser = ours.securityContext?.runAsUser ?? present.securityContext?.runAsUser
  if (runAsUser !== undefined) whole.securityContext = { ...ours.securityContext, runAsUser }
  return whole
}

function named(entries: Container['env'], name: string): boolean {
  return entries?.some((entry) => entry.name === name) ?? false
}

/** Keeps the API server's spelling of equal quantities, such as 500m for 0.5, so that nothing changes. */
function keepSpelling(present: unknown, ours: unknown): unknown {
  if (typeof ours === 'object' && ours !== null) {
    const there = typeof present === 'object' && present !== null ? present : {}
    const entries = Object.entries(ours).map(([key, value]): [string, unknown] => [
      key,
      keepSpelling(Object.entries(there).find(([name]) => name === key)?.[1], value),
    ])
    return { ...there, ...Object.fromEntries(entries) }
  }
  const same = parseQuantity(String(present)) === parseQuantity(String(ours))
  return same ? present : ours
}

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
  const placed = findContainer(pod, SIDECAR)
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

/**
 * Whether the sidecar has taken over the name of the app's port, but not its number. With any other
 * steering, clients use the ports that they used before, or the user routes them.
 */
export function takesOverName({ portName, proxyPort, appPort }: PodFence): boolean {
  return appPort !== undefined && appPort !== proxyPort && ![undefined, OWN_PORT_NAME].includes(portName) // prettier-ignore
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
    const others = pod.spec.containers.filter(({ name }) => name !== SIDECAR)
    return others.flatMap(({ ports }) => ports ?? []).find(isTcp)?.containerPort
  }
  const [, tls, host] =
    /^http(s?):\/\/(127\.[\d.]+|localhost|\[::1\])(?=[:/]|$)/.exec(upstream) ?? []
  return host === undefined ? undefined : (portIn(upstream) ?? (tls === 's' ? 443 : 80))
}
