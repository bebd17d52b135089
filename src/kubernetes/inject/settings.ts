/** The settings: a Pod's, from its annotations, and the injector's, from its flags. */
import * as z from 'zod'
import { loadConfig } from '../../config/config.ts'
import { parseDuration } from '../../base/duration.ts'
import { formatConfigError, nearest } from '../../config/errors.ts'
import { parseQuantity } from '../model/quantity.ts'

/** The injector's settings, which hold for every Pod. */
export interface Injector {
  /** The image of the sidecar, unless a Pod names another. */
  readonly image: string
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
  /** Whether the cluster gives each container its user, and refuses any other, as OpenShift does. */
  readonly assignsUsers?: boolean | undefined
}

export const DEFAULT_PREFIX = 'fencing-proxy.io'

/** Audits a whole cluster for bypasses. */
export const CHECK_COMMAND =
  'kubectl get pods,services,networkpolicies,endpointslices,horizontalpodautoscalers -A -o json | fencing-proxy inject check -f -'

const PROXY_PORT = 15080

/** Keys that the injector writes. It does not read them, since anybody can write them. */
export const WRITTEN = ['status', 'fenced']

/** Only root may listen on the ports below. */
export const LOWEST_PORT = 1024

const valid = (values: string) => ({ error: `valid: ${values}` })

function choice<const T extends readonly string[]>(...values: T) {
  return z.enum(values, valid(values.map((value) => `"${value}"`).join(', ')))
}

const UP_TO_5_DIGITS = /^[1-9][0-9]{0,4}$/

function number(from: number, to: number) {
  const message = valid(`a number from ${from} to ${to}`)
  return z
    .string()
    .regex(UP_TO_5_DIGITS, message)
    .transform(Number)
    .refine((n) => n >= from && n <= to, message)
}

const quantity = (example: string) =>
  z
    .string()
    .refine(
      (text) => (parseQuantity(text) ?? 0) > 0,
      valid(`a quantity above 0, such as ${example}`),
    )

/** The name of a Kubernetes object (RFC 1123 subdomain). The server may allow fewer characters. */
const objectName = (what: string) =>
  z
    .string()
    .max(253, valid(what))
    .regex(/^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$/, valid(what))

const PORT = 'the name or the number of a port that a container declares'

/** Up to 15 letters, digits and single hyphens, at least one letter (RFC 6335). */
const PORT_NAME = /^(?=.*[a-z])(?!.*--)[a-z0-9]([-a-z0-9]{0,13}[a-z0-9])?$/

const appPort = z
  .string()
  .refine((text) => UP_TO_5_DIGITS.test(text) || PORT_NAME.test(text), valid(PORT))
  .transform((text) => (UP_TO_5_DIGITS.test(text) ? Number(text) : text))

const variable = z
  .string()
  .regex(/^[A-Za-z_][A-Za-z0-9_.-]*$/, valid('the name of an environment variable, such as PORT'))

const STORE_NAME = valid(
  'a name such as jobs-api: letters, digits and single hyphens, a letter first',
)
/** The name of one fence in a shared store. It becomes a schema of PostgreSQL, in which - is written _. */
const storeName = z
  .string()
  .max(40, valid('a name of at most 40 characters'))
  .regex(/^(?!pg-)[a-z]([a-z0-9]|-(?=[a-z0-9]))*$/, STORE_NAME)

const AUTHORITY = valid('the name of a Secret with ca.crt, or configmap/ and that of a ConfigMap')
/** The Secret or ConfigMap with the store's CA certificate. */
const authority = z
  .string()
  .regex(/^((secret|configmap)\/)?[a-z0-9]([-a-z0-9.]{0,251}[a-z0-9])?$/, AUTHORITY)
  .transform((text) => {
    const [name = '', kind] = text.split('/').reverse()
    return { kind: kind === 'configmap' ? ('configMap' as const) : ('secret' as const), name }
  })

const SOCKET = valid('the path of a Unix socket in a folder of its own, such as /run/app/api.sock')
const socketPath = z
  .string()
  // The kernel takes 107 bytes, and the path may be a little longer in the sidecar.
  .max(100, valid('a path of at most 100 characters'))
  .regex(/^(\/(?!\.{1,2}(\/|$))[\w.@+-]+){2,}$/, SOCKET)

const scopes = z
  .string()
  .transform((text) => text.split(',').map((pattern) => pattern.trim()))
  .superRefine((patterns, context) => {
    // Refuse here whatever the sidecar would refuse when it starts.
    const loaded = loadConfig({ env: {}, flags: { upstream: 'http://app', scope: patterns } })
    if (!loaded.ok) {
      const errors = loaded.errors.map(formatConfigError).join('; ')
      context.addIssue(
        `valid: path patterns such as /jobs/{job:int}/**, separated by commas; ${errors}`,
      )
    }
  })

/** Where the app listens, if it has left its port to the sidecar. */
const MOVED = ['app-socket', 'port-variable', 'app-moved-to'] as const

/** The keys of a store that replicas share, and those of SQLite. */
const NEEDED = ['store-name', 'store-secret', 'settle'] as const
const SHARED_STORE = ['store-name', 'store-secret', 'store-ca'] as const
const VOLUME = ['store-volume', 'store-claim', 'allow-ephemeral-store'] as const
const WHY_NEEDED = {
  'store-name':
    'all Pods with the same name share one fence, so give each API its own, such as jobs-api',
  'store-secret': 'it names the Secret that says how to reach the store',
  settle: 'choose more than the longest time that the API works on one request, such as 30s',
}

const Annotations = z
  .strictObject({
    inject: choice('true', 'false'),
    'app-port': appPort.optional(),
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
    'allow-ephemeral-store': choice('true').optional(),
    config: objectName('the name of a ConfigMap').optional(),
    scope: scopes.optional(),
    'native-sidecar': choice('auto', 'true', 'false').default('auto'),
    // docs/benchmarks.md has the measurements behind these defaults.
    'cpu-request': quantity('100m').default('100m'),
    'cpu-limit': quantity('500m').default('1'),
    'memory-request': quantity('64Mi').default('128Mi'),
    'memory-limit': quantity('128Mi').default('512Mi'),
    image: z
      .string()
      .regex(/^[a-z0-9][\w./:@-]*$/i, valid('an image reference'))
      .optional(),
    leases: choice('true', 'false').optional(),
    settle: z
      .string()
      .refine((text) => parseDuration(text) !== undefined, valid('a duration such as 30s'))
      .optional(),
    'log-level': choice('trace', 'debug', 'info', 'warn', 'error', 'fatal', 'silent').optional(),
    'shutdown-grace-seconds': number(1, 3600).optional(),
  })
  .superRefine((given, context) => {
    const refuse = (key: keyof typeof given, message: string) =>
      context.addIssue({ code: 'custom', path: [key], message })
    const moved = MOVED.filter((key) => given[key] !== undefined)
    const [first] = moved
    if (first !== undefined) {
      for (const key of ['steering', 'proxy-port'] as const) {
        if (given[key] === undefined) continue
        refuse(key, `${first} is set too, and the sidecar takes over the port of the app; remove this`) // prettier-ignore
      }
      if (first === 'app-socket' && moved.length > 1) {
        refuse(first, `${moved[1] ?? ''} is set too, and the app listens in one place; keep one of them`) // prettier-ignore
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
      if (given[key] !== undefined) refuse(key, `store is "${given.store}", which has no use for it; remove this`) // prettier-ignore
    }
    for (const key of needed) {
      // The ConfigMap may have it. If not, the proxy says so when it starts.
      if (key === 'settle' && given.config !== undefined) continue
      if (given[key] === undefined) refuse(key, `store: "${given.store}" needs it; ${WHY_NEEDED[key]}`) // prettier-ignore
    }
    if (given.config !== undefined && given.scope !== undefined) {
      refuse('scope', 'config is set too, and its ConfigMap has the routes; keep one of them')
    }
    if (given.config === undefined && given.scope === undefined) {
      refuse(
        'scope',
        'nothing says what to fence; give path patterns such as /jobs/{job:int}/**, or set config to the name of a ConfigMap with config.yaml',
      )
    }
  })

/** With the defaults that depend on other annotations. */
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
export function asksForFence(all: Readonly<Record<string, string>>, prefix: string): boolean {
  return asks(withoutPrefix(all, prefix))
}

/** Reads which fence a Pod asks for. Each error names the key, its value and what is valid. */
export function readAnnotations(
  all: Readonly<Record<string, string>>,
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

/** Validates the injector's default annotations. */
export function errorsInDefaults(defaults: Readonly<Record<string, string>>): string[] {
  const parsed = Completed.safeParse({ inject: 'true', scope: '/{all}', ...defaults })
  return parsed.error?.issues.map((issue) => describe(issue, defaults)) ?? []
}

/** The key, its value and what is valid. */
function describe({ path, message }: z.core.$ZodIssue, given: Readonly<Record<string, string>>) {
  const key = String(path[0])
  const value = given[key]
  return `${key}${value === undefined ? '' : `: ${quote(value)}`}: ${message}`
}

/** The annotations that the injector reads, with the prefix removed. */
function withoutPrefix(all: Readonly<Record<string, string>>, prefix: string) {
  const given: Record<string, string> = {}
  for (const [key, value] of Object.entries(all)) {
    const name = key.slice(prefix.length + 1)
    if (key.startsWith(`${prefix}/`) && !WRITTEN.includes(name)) given[name] = value
  }
  return given
}

function asks(given: Readonly<Record<string, string>>): boolean {
  if (given.inject !== undefined) return given.inject !== 'false'
  // Known keys ask for nothing without `inject`. An unknown key may be a misspelt `inject`.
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
