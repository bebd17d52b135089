/** The objects that `check` examines: Pods, and the objects that select or scale them. Pure. */
import * as z from 'zod'
import { containersOf, fits, isTcp, errorIn, type Pod } from '../model/pod.ts'
import { decide, refusalOf } from '../inject/patch.ts'
import { asksForFence, type Injector } from '../inject/settings.ts'
import { readFence, type PodFence } from '../inject/sidecar.ts'
import {
  itemsOf,
  nameOf,
  readManifest,
  readTemplate,
  warningsOf,
  type Manifest,
  type Warning,
} from '../inject/workload.ts'

const PortReference = z.union([z.string(), z.int()])
const Labels = z.record(z.string(), z.string())

const Service = z.looseObject({
  spec: z.looseObject({
    selector: Labels.nullish(),
    clusterIP: z.string().nullish(),
    ports: z
      .array(
        z.looseObject({
          name: z.string().nullish(),
          port: z.int(),
          targetPort: PortReference.nullish(),
          protocol: z.string().nullish(),
        }),
      )
      .nullish(),
  }),
})

const Selector = z.looseObject({
  matchLabels: Labels.nullish(),
  matchExpressions: z
    .array(
      z.object({ key: z.string(), operator: z.string(), values: z.array(z.string()).nullish() }),
    )
    .nullish(),
})

const PolicyPort = z.looseObject({
  port: PortReference.nullish(),
  endPort: z.int().nullish(),
  protocol: z.string().nullish(),
})

const Peer = z.looseObject({
  podSelector: Selector.nullish(),
  namespaceSelector: Selector.nullish(),
  ipBlock: z.unknown().optional(),
})

const Rule = z.looseObject({
  ports: z.array(PolicyPort).nullish(),
  from: z.array(Peer).nullish(),
})

const EgressRule = z.looseObject({
  ports: z.array(PolicyPort).nullish(),
  to: z.array(Peer).nullish(),
})

const NetworkPolicy = z.looseObject({
  spec: z.looseObject({
    podSelector: Selector.nullish(),
    policyTypes: z.array(z.string()).nullish(),
    ingress: z.array(Rule).nullish(),
    egress: z.array(EgressRule).nullish(),
  }),
})

const EndpointSlice = z.looseObject({
  ports: z.array(z.looseObject({ port: z.int().nullish() })).nullish(),
  endpoints: z
    .array(
      z.looseObject({
        addresses: z.array(z.string()).nullish(),
        targetRef: z.looseObject({ kind: z.string(), name: z.string() }).nullish(),
      }),
    )
    .nullish(),
})

/** A HorizontalPodAutoscaler, or KEDA's ScaledObject. */
const Scaler = z.looseObject({
  spec: z.looseObject({
    scaleTargetRef: z.looseObject({ kind: z.string().nullish(), name: z.string() }),
    maxReplicas: z.int().nullish(),
    maxReplicaCount: z.int().nullish(),
  }),
})

const Status = z.looseObject({
  status: z
    .looseObject({
      phase: z.string().nullish(),
      podIPs: z.array(z.looseObject({ ip: z.string() })).nullish(),
    })
    .nullish(),
})

/** An object's name in findings, and its namespace. */
interface Named {
  readonly label: string
  readonly namespace: string
}

/** An object as it was read. */
interface Read extends Named {
  readonly source: object
}

/** A Pod of a cluster, or a manifest's Pod as it will be after injection. */
export interface Subject extends Read {
  /** The path from `source` to the Pod. */
  readonly path: readonly string[]
  readonly name: string
  readonly live: boolean
  /** Whether the fence is not in the manifest yet: the injector is going to add it. */
  readonly pendingInjection: boolean
  readonly pod: Pod
  readonly labels: Readonly<Record<string, string>>
  readonly addresses: readonly string[]
  /** The Pod's controller, such as `Deployment web`; undefined if it has none. */
  readonly workload: string | undefined
  /** Whether its annotations ask for a fence. */
  readonly asks: boolean
  readonly fence: PodFence | undefined
}

export type Fenced = Subject & { readonly fence: PodFence }

export function isFenced(subject: Subject): subject is Fenced {
  return subject.fence !== undefined
}

export type Service = Read & z.output<typeof Service>
export type NetworkPolicy = Read & z.output<typeof NetworkPolicy>
export type EndpointSlice = Read & z.output<typeof EndpointSlice>
export type Scaler = Read & z.output<typeof Scaler>
type Selector = z.output<typeof Selector>
export type Rule = z.output<typeof Rule>
export type EgressRule = z.output<typeof EgressRule>
export type PolicyPort = z.output<typeof PolicyPort>

/** The API group of each audited kind. Other groups also define a NetworkPolicy or a Service. */
const KINDS: ReadonlyMap<string, string> = new Map([
  ['Service', ''],
  ['NetworkPolicy', 'networking.k8s.io'],
  ['EndpointSlice', 'discovery.k8s.io'],
  ['HorizontalPodAutoscaler', 'autoscaling'],
  ['ScaledObject', 'keda.sh'],
])

/** Deployments, CronJobs and DeploymentConfigs make these. */
const MADE_BY_WORKLOADS = ['ReplicaSet', 'Job', 'ReplicationController']

export class Cluster {
  readonly subjects: Subject[] = []
  readonly services: Service[] = []
  readonly policies: NetworkPolicy[] = []
  readonly slices: EndpointSlice[] = []
  readonly scalers: Scaler[] = []
  readonly warnings: (Warning & { readonly object: string })[] = []
  /** Why objects could not be read. */
  readonly errors: string[] = []
  readonly #injector: Injector

  constructor(injector: Injector) {
    this.#injector = injector
  }

  /** Adds an object, or every object of a list. Ignores kinds that have nothing to do with Pods. */
  add(value: unknown): void {
    const read = readManifest(value)
    if ('error' in read) {
      this.errors.push(read.error)
      return
    }
    const { object } = read
    const items = itemsOf(object)
    if (items !== undefined) {
      for (const item of items) this.add(item)
      return
    }
    const named = { label: nameOf(object), namespace: object.metadata?.namespace ?? 'default' }
    const group = KINDS.get(object.kind)
    // A patch for another tool may have no spec.
    if (group !== undefined && object.kind !== 'EndpointSlice' && !object.spec) return
    if (group === undefined) {
      this.#addPods(object, named)
    } else if (typeof object.apiVersion !== 'string' || groupOf(object.apiVersion) === group) {
      if (object.kind === 'Service') this.#read(Service, named, object, this.services)
      else if (object.kind === 'NetworkPolicy')
        this.#read(NetworkPolicy, named, object, this.policies) // prettier-ignore
      else if (object.kind === 'EndpointSlice')
        this.#read(EndpointSlice, named, object, this.slices) // prettier-ignore
      else this.#read(Scaler, named, object, this.scalers)
    }
  }

  #read<T>(schema: z.ZodType<T, T>, named: Named, object: Manifest, into: (Read & T)[]): void {
    if (fits(schema, object)) into.push({ ...object, ...named, source: object })
    else this.errors.push(`${named.label}: ${errorIn(schema, object)}`)
  }

  #addPods(object: Manifest, named: Named): void {
    const { metadata } = object
    const isPod = object.kind === 'Pod'
    // A Deployment's ReplicaSet says no more than the Deployment, which an operator may own.
    if (MADE_BY_WORKLOADS.includes(object.kind) && (metadata?.ownerReferences ?? []).length > 0) {
      return
    }
    const template = readTemplate(object)
    if (template.kind === 'none') return
    if (template.kind === 'invalid') {
      this.errors.push(`${named.label}: ${template.error}`)
      return
    }
    const live = isPod && typeof metadata?.uid === 'string'
    const status = live ? Status.safeParse(object).data?.status : undefined
    if (status?.phase === 'Succeeded' || status?.phase === 'Failed') return

    const pod = live ? template.pod : this.#preview(object, template.pod, template.claimTemplates)
    const fence = readFence(pod)
    this.subjects.push({
      ...named,
      source: object,
      path: template.path,
      name: metadata?.name ?? '',
      live,
      pendingInjection: fence !== undefined && !live && readFence(template.pod) === undefined,
      pod,
      labels: pod.metadata?.labels ?? {},
      addresses: (status?.podIPs ?? []).map(({ ip }) => ip),
      workload: isPod ? ownerOf(object) : `${object.kind} ${metadata?.name ?? ''}`,
      asks: asksForFence(pod.metadata?.annotations ?? {}, this.#injector.prefix),
      fence,
    })
  }

  /** A manifest's Pod as it will be in the cluster. */
  #preview(object: Manifest, pod: Pod, claimTemplates: readonly string[]): Pod {
    const decision = decide(pod, this.#injector, claimTemplates)
    const label = nameOf(object)
    for (const warning of warningsOf(object, pod, decision, this.#injector)) {
      this.warnings.push({ ...warning, object: label })
    }
    // A workload's warnings have already reported this.
    const refusal = object.kind === 'Pod' ? refusalOf(decision) : undefined
    if (refusal !== undefined) {
      this.warnings.push({ about: 'refused', object: label, message: refusal.reason })
    }
    return decision.kind === 'injected' ? decision.pod : pod
  }
}

function groupOf(apiVersion: string): string {
  return apiVersion.includes('/') ? apiVersion.replace(/\/.*/, '') : ''
}

/** For each controller, the Pod label that holds the hash at the end of its ReplicaSet's name. */
const HASHES = { Deployment: 'pod-template-hash', Rollout: 'rollouts-pod-template-hash' }

/** The workload that a live Pod belongs to. A Deployment's Pods belong to its ReplicaSet. */
function ownerOf({ metadata }: Manifest): string | undefined {
  const [owner] = metadata?.ownerReferences ?? []
  if (owner === undefined) return undefined
  for (const [kind, label] of Object.entries(HASHES)) {
    const hash = metadata?.labels?.[label]
    if (owner.kind === 'ReplicaSet' && hash !== undefined && owner.name.endsWith(`-${hash}`)) {
      return `${kind} ${owner.name.slice(0, -hash.length - 1)}`
    }
  }
  return `${owner.kind} ${owner.name}`
}

/** Which Pods each Service and NetworkPolicy selects. */
export interface Relations {
  /** The Pods that a Service routes to, or a policy restricts. */
  podsOf(object: Service | NetworkPolicy): readonly Subject[]
  /** The policies that restrict connections to a Pod. */
  policiesOf(subject: Subject): readonly NetworkPolicy[]
  /** The destination Pods of an egress rule, in the policy's own namespace. */
  podsBehind(policy: NetworkPolicy, rule: EgressRule): readonly Subject[]
}

export function relate({ subjects, services, policies }: Cluster): Relations {
  const select = selectorOver(subjects)
  const pods = new Map<Service | NetworkPolicy, readonly Subject[]>()
  const restricting = new Map<Subject, NetworkPolicy[]>()
  for (const service of services) {
    const matchLabels = service.spec.selector ?? {}
    // A Service without a selector selects none.
    const isEmpty = Object.keys(matchLabels).length === 0
    pods.set(service, isEmpty ? [] : select(service.namespace, { matchLabels }))
  }
  for (const policy of policies) {
    const { policyTypes, podSelector } = policy.spec
    const types = policyTypes ?? []
    if (types.length > 0 && !types.includes('Ingress')) continue
    const chosen = select(policy.namespace, podSelector ?? {})
    pods.set(policy, chosen)
    for (const subject of chosen) add(restricting, subject, policy)
  }
  return {
    podsOf: (object) => pods.get(object) ?? [],
    policiesOf: (subject) => restricting.get(subject) ?? [],
    podsBehind: ({ namespace }, { to }) =>
      (to ?? []).flatMap(({ podSelector, namespaceSelector }) =>
        podSelector && !namespaceSelector ? select(namespace, podSelector) : [],
      ),
  }
}

/** Indexes Pods by label: a cluster may have thousands of Pods and of selectors. */
function selectorOver(subjects: readonly Subject[]) {
  const byLabel = new Map<string, Subject[]>()
  const byNamespace = new Map<string, Subject[]>()
  for (const subject of subjects) {
    const { namespace } = subject
    add(byNamespace, namespace, subject)
    for (const [key, value] of Object.entries(subject.labels)) {
      add(byLabel, `${namespace}/${key}=${value}`, subject)
    }
  }
  return (namespace: string, selector: Selector): readonly Subject[] => {
    const candidates = Object.entries(selector.matchLabels ?? {})
      .map(([key, value]) => byLabel.get(`${namespace}/${key}=${value}`) ?? [])
      .concat([byNamespace.get(namespace) ?? []])
      .reduce((least, found) => (found.length < least.length ? found : least))
    return candidates.filter((subject) => matches(selector, subject.labels))
  }
}

function add<K, V>(groups: Map<K, V[]>, key: K, value: V): void {
  const group = groups.get(key)
  if (group === undefined) groups.set(key, [value])
  else group.push(value)
}

export function matches(
  { matchLabels, matchExpressions }: Selector,
  labels: Readonly<Record<string, string>>,
): boolean {
  return (
    Object.entries(matchLabels ?? {}).every(([key, value]) => labels[key] === value) &&
    (matchExpressions ?? []).every(({ key, operator, values }) => {
      const value = labels[key]
      const isListed = value !== undefined && (values ?? []).includes(value)
      switch (operator) {
        case 'In':
          return isListed
        case 'NotIn':
          return !isListed
        case 'Exists':
          return value !== undefined
        case 'DoesNotExist':
          return value === undefined
        default:
          return false
      }
    })
  )
}

/** Whether a rule allows connections to the port of the Pod. A rule without ports allows all. */
export function allowsIngress({ ports }: Rule, pod: Pod, number: number): boolean {
  return (ports ?? []).length === 0 || (ports ?? []).some((one) => covers(one, pod, number))
}

export function covers({ port, endPort, protocol }: PolicyPort, pod: Pod, number: number): boolean {
  if ((protocol ?? 'TCP') !== 'TCP') return false
  if (port === undefined || port === null) return true
  const from = resolvePort(pod, port)
  return from !== undefined && from <= number && number <= (endPort ?? from)
}

/** The port number that a targetPort stands for. A Service takes the first port with the name. */
export function resolvePort(pod: Pod, reference: string | number): number | undefined {
  if (typeof reference === 'number') return reference
  return portsOf(pod).find((port) => port.name === reference && isTcp(port))?.containerPort
}

export function portsOf(pod: Pod) {
  return containersOf(pod).flatMap(({ container }) => container.ports ?? [])
}

/** The names of Pods for a message. */
export function labels(subjects: readonly Subject[]): string {
  const shown = subjects.slice(0, 3).map(({ label }) => label)
  const more = subjects.length - shown.length
  return more === 0 ? shown.join(', ') : `${shown.join(', ')} and ${more} more`
}
