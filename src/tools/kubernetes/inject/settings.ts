/** The settings: a Pod's, from its annotations, and the injector's, from its flags. */
import * as z from 'zod'
import { parseBoolean } from '../../../base/boolean.ts'
import { containsLogin } from '../../../base/secrets.ts'
import { cors, maxToken } from '../../../config/access.ts'
import { buffer } from '../../../config/buffer.ts'
import { nearest } from '../../../config/errors.ts'
import { changeId, statuses } from '../../../config/routes.ts'
import { createUntil } from '../../../config/store-creation.ts'
import type { Texts } from '../model/pod.ts'
import { parseQuantity } from '../model/quantity.ts'
import {
  appPort,
  authority,
  choice,
  duration,
  image,
  lockNames,
  number,
  objectName,
  quantity,
  scopes,
  seconds,
  secretNames,
  setting,
  socketPath,
  storeName,
  variable,
} from './annotation-values.ts'
import { isAppOnLoopback } from './app-address.ts'

/** The injector's settings, which hold for every Pod. */
export interface Injector {
  /** The image of the sidecar, unless a Pod names another. */
  readonly image: string
  /** Whether that image also replaces a mirror's copy of it, in a Pod that was injected before. */
  readonly replacesMirrors?: boolean | undefined
  /** Whether the injector sees the Pod again after a mesh has added its proxy, as a webhook does. */
  readonly isReinvoked?: boolean | undefined
  /**
   * An image with iptables and a shell, for `steering: redirect`. Default: nft in the sidecar's
   * image.
   */
  readonly redirectImage?: string | undefined
  /** The prefix of annotations and labels, without the slash. */
  readonly prefix: string
  /**
   * The minor version of Kubernetes 1.x: the server's, or the oldest kubelet's if that is older. If
   * it is undefined, only Pods with `native-sidecar: "true"` get a native sidecar.
   */
  readonly kubernetesMinor?: number | undefined
  /** Annotations, without their prefix, that apply to every Pod that does not have them. */
  readonly defaults?: Readonly<Record<string, string>> | undefined
  /** The Secrets that Pods need to pull the sidecar's image. */
  readonly pullSecrets?: readonly string[] | undefined
  /**
   * Whether the cluster assigns each container's user ID and refuses any other, as OpenShift does.
   */
  readonly assignsUsers?: boolean | undefined
}

export const DEFAULT_PREFIX = 'fencing-proxy.io'

/** Audits a whole cluster for bypasses. */
export const CHECK_COMMAND =
  'kubectl get pods,services,networkpolicies,endpointslices,horizontalpodautoscalers -A -o json | fencing-proxy inject check -f -'

const PROXY_PORT = 15080

/** Keys that the injector writes. It does not read them, since anybody can write them. */
export const WRITTEN = ['status', 'fenced']

/** Only root may listen on lower ports. */
export const LOWEST_PORT = 1024

/** The annotations that say where the app listens after leaving its port to the sidecar. */
const MOVED = ['app-socket', 'port-variable', 'app-moved-to'] as const

/** Each of these annotations defines all routes, so they exclude each other. */
const ROUTES = ['config', 'scope', 'declare'] as const

/**
 * The annotations that a shared store requires. `SHARED_STORE` lists those that apply only to a
 * shared store, and `VOLUME` those that apply only to SQLite.
 */
const NEEDED = ['store-name', 'store-secret'] as const
const SHARED_STORE = ['store-name', 'store-secret', 'store-ca'] as const
const VOLUME = ['store-volume', 'store-claim', 'allow-ephemeral-store'] as const
const WHY_NEEDED = {
  'store-name':
    'all Pods with the same name share one fence, so give each API its own, such as jobs-api',
  'store-secret': 'it names the Secret that says how to reach the store',
}

const Annotations = z
  .strictObject({
    inject: choice('true', 'false'),
    'app-port': appPort.optional(),
    'app-address': choice('loopback', 'pod').optional(),
    'source-address': choice('pod', 'loopback').optional(),
    'app-socket': socketPath.optional(),
    'port-variable': variable.optional(),
    'app-moved-to': number(1, 65535).optional(),
    container: objectName('the name of a container').optional(),
    steering: choice('named-port', 'redirect', 'none').optional(),
    'proxy-port': number(LOWEST_PORT, 65535).optional(),
    'admin-port': number(LOWEST_PORT, 65535).default(15081),
    store: choice('sqlite', 'postgres', 'etcd').default('sqlite'),
    'store-name': storeName.optional(),
    'store-secret': objectName('the name of a Secret').optional(),
    'store-ca': authority.optional(),
    'store-volume': objectName('the name of a volume of the Pod').optional(),
    'store-claim': objectName('the name of a PersistentVolumeClaim').optional(),
    'allow-ephemeral-store': choice('true', 'false').optional(),
    'store-create-until': createUntil.optional(),
    config: objectName('the name of a ConfigMap').optional(),
    'client-keys': secretNames.optional(),
    scope: scopes.optional(),
    declare: lockNames.optional(),
    'accept-routes': changeId.optional(),
    observe: choice('true', 'false').optional(),
    'native-sidecar': choice('auto', 'true', 'false').default('auto'),
    // docs/reference/benchmarks.md has the measurements behind these defaults.
    'cpu-request': quantity('100m').default('100m'),
    'cpu-limit': quantity('500m').default('1'),
    'memory-request': quantity('64Mi').default('128Mi'),
    'memory-limit': quantity('128Mi').default('512Mi'),
    image: image.optional(),
    leases: choice('true', 'false').optional(),
    settle: duration.optional(),
    'no-settle-after': setting(statuses).optional(),
    buffer: setting(buffer).optional(),
    'token-max': setting(maxToken).optional(),
    'cors-origins': setting(cors.shape.origins).optional(),
    'log-level': choice('trace', 'debug', 'info', 'warn', 'error', 'fatal', 'silent').optional(),
    'shutdown-grace-seconds': seconds.pipe(number(1, 3600)).optional(),
  })
  .superRefine((given, context) => {
    const refuse = (key: keyof typeof given, message: string) =>
      context.addIssue({ code: 'custom', path: [key], message })
    const moved = MOVED.filter((key) => given[key] !== undefined)
    const [first] = moved
    if (first !== undefined) {
      for (const key of ['steering', 'proxy-port'] as const) {
        if (given[key] === undefined) continue
        refuse(
          key,
          `${first} is set too, and the sidecar takes over the port of the app; remove this`,
        )
      }
      if (first === 'app-socket' && moved.length > 1) {
        refuse(
          first,
          `${moved[1] ?? ''} is set too, and the app listens in one place; keep one of them`,
        )
      }
    } else if (given['admin-port'] === (given['proxy-port'] ?? PROXY_PORT)) {
      refuse('admin-port', 'valid: a port other than proxy-port')
    }
    for (const kind of ['cpu', 'memory'] as const) {
      const [request, limit] = [given[`${kind}-request`], given[`${kind}-limit`]]
      if ((parseQuantity(request) ?? 0) > (parseQuantity(limit) ?? Infinity)) {
        refuse(`${kind}-request`, `valid: at most ${kind}-limit, which is ${limit}`)
      }
    }
    if (given['store-volume'] !== undefined && given['store-claim'] !== undefined) {
      refuse('store-claim', 'store-volume is set too; keep one of them')
    }
    const [needed, needless] = given.store === 'sqlite' ? [[], SHARED_STORE] : [NEEDED, VOLUME]
    for (const key of needless) {
      if (key === 'allow-ephemeral-store' && given[key] === 'false') continue
      if (given[key] !== undefined) {
        refuse(key, `store is "${given.store}", which has no use for it; remove this`)
      }
    }
    for (const key of needed) {
      if (given[key] === undefined) {
        refuse(key, `store: "${given.store}" needs it; ${WHY_NEEDED[key]}`)
      }
    }
    if (given['app-address'] !== undefined && given['app-socket'] !== undefined) {
      refuse(
        'app-address',
        'app-socket is set too, and the app listens in one place; keep one of them',
      )
    }
    if (given['source-address'] !== undefined && !isAppOnLoopback(given)) {
      refuse('source-address', 'it has no effect with app-socket or app-address: pod; remove this')
    }
    if (given['client-keys'] !== undefined && given.config === undefined) {
      refuse(
        'client-keys',
        'keys alone restrict nobody; set config to a ConfigMap whose config.yaml lists the clients or operators',
      )
    }
    const [source, ...others] = ROUTES.filter((key) => given[key] !== undefined)
    for (const key of others) {
      refuse(key, `${source ?? ''} is set too, and gives all routes; keep one of them`)
    }
    if (source === undefined && given.observe !== 'true') {
      refuse(
        'scope',
        'nothing says what to fence; give path patterns such as /jobs/{job:int}/**, or set declare to the names of the locks that workers hold, or config to the name of a ConfigMap with config.yaml; to watch the writes first, set observe: "true"',
      )
    }
  })

/** Adds the defaults that depend on other annotations. */
const Completed = Annotations.transform((given) => {
  // The sidecar listens on the app's port, so that no traffic has to be steered to it.
  if (MOVED.some((key) => given[key] !== undefined)) {
    return { ...given, steering: 'same-port' as const, isSteered: true }
  }
  const { steering = 'named-port', 'proxy-port': proxyPort = PROXY_PORT } = given
  // Whether the steering was chosen explicitly.
  const isSteered = given.steering !== undefined
  return { ...given, steering, 'proxy-port': proxyPort, isSteered }
})

export type PodSettings = z.output<typeof Completed>

/** The annotations that the injector reads, without their prefix. */
export const KEYS = Object.keys(Annotations.shape)

export type Asked =
  /** There is no `inject`, or it is "false". */
  | { readonly kind: 'no' }
  | { readonly kind: 'yes'; readonly wanted: PodSettings }
  | { readonly kind: 'invalid'; readonly errors: readonly string[] }

/** Whether a Pod's annotations ask for a fence, even if they are invalid. */
export function asksForFence(all: Texts, prefix: string): boolean {
  return asks(withoutPrefix(all, prefix))
}

/** Reads which fence a Pod asks for. Each error names the key and what is valid. */
export function readAnnotations(
  all: Texts,
  prefix: string,
  defaults: Injector['defaults'] = {},
): Asked {
  const given = withoutPrefix(all, prefix)
  if (!asks(given)) return { kind: 'no' }
  const completed = { ...defaults, ...given }
  const parsed = Completed.safeParse(completed)
  if (parsed.success) return { kind: 'yes', wanted: parsed.data }
  const errors = parsed.error.issues.flatMap((issue) => {
    if (issue.code === 'unrecognized_keys') return issue.keys.map((key) => unknown(key, prefix))
    return [`${prefix}/${describe(issue, completed)}`]
  })
  return { kind: 'invalid', errors }
}

export function errorsInDefaults(defaults: Readonly<Record<string, string>>): string[] {
  const parsed = Completed.safeParse({ inject: 'true', scope: '/{all}', ...defaults })
  return parsed.error?.issues.map((issue) => describe(issue, defaults)) ?? []
}

/**
 * These annotations take an object's name. Users may paste its content instead, so errors do not
 * quote their values.
 */
const CAN_HOLD_SECRET = ['store-secret', 'store-ca', 'client-keys', 'config']

/** Formats an error: the key, its value unless that may be a secret, and what is valid. */
function describe({ path, message }: z.core.$ZodIssue, given: Readonly<Record<string, string>>) {
  const key = String(path[0])
  const value = given[key]
  const isQuoted = value !== undefined && !CAN_HOLD_SECRET.includes(key) && !containsLogin(value)
  return isQuoted ? `${key}: ${quote(value)}: ${message}` : `${key}: ${message}`
}

/** The annotations that the injector reads, with the prefix removed. */
function withoutPrefix(all: Texts, prefix: string) {
  const given: Record<string, string> = {}
  for (const [key, value] of Object.entries(all)) {
    const name = key.slice(prefix.length + 1)
    if (key.startsWith(`${prefix}/`) && !WRITTEN.includes(name)) given[name] = value?.trim() ?? ''
  }
  return given
}

function asks(given: Readonly<Record<string, string>>): boolean {
  if (given.inject !== undefined) return parseBoolean(given.inject) !== false
  // Without `inject`, known keys do not ask for a fence. An unknown key does, because it may be a
  // misspelt `inject`.
  return !Object.keys(given).every((key) => KEYS.includes(key))
}

function unknown(key: string, prefix: string): string {
  const near = nearest(key, KEYS)
  const hint = near === undefined ? '' : ` (did you mean ${near}?)`
  return `${prefix}/${key}: unknown key${hint}; valid: ${KEYS.join(', ')}`
}

function quote(value: string): string {
  return JSON.stringify(value.length > 80 ? `${value.slice(0, 80)}…` : value)
}
