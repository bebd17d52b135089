/** The objects that `check` examines: Pods, and the objects that select or scale them. Pure. */
import * as z from 'zod'
import {
  containersOf,
  fits,
  isTcp,
  errorIn,
  Texts,
  type Container,
  type Pod,
  type Port,
} from '../model/pod.ts'
import { NO_CONFIG_MAPS, type ConfigMaps } from '../model/environment.ts'
import type { AuditFinding } from './finding.ts'
import {
  borrowedWorkloadOf,
  sidecarDoubts,
  unknownSetting,
  unreadProxyDoubts,
  workloadDoubts,
  type Doubt,
} from './doubts.ts'
import { findNeighbours, type Neighbour } from './neighbours.ts'
import { LINKERD_INJECT, SKIPPED_PORTS, tunnelTo } from '../inject/linkerd.ts'
import { findMeshBypass } from '../inject/mesh.ts'
import { decide, denialOf } from '../inject/patch.ts'
import { patternWarnings } from '../inject/route-warnings.ts'
import { asksForFence, type Injector } from '../inject/settings.ts'
import { observes, readFence, type PodFence } from '../inject/pod-fence.ts'
import { delayWarnings } from '../inject/shutdown-delay.ts'
import { distantTimeWarnings } from '../inject/store-creation.ts'
import { readSidecarSettings, type SidecarSettings } from '../inject/sidecar-settings.ts'
import { storeProxyDoubts } from '../inject/store-proxy.ts'
import type { InputPosition } from '../text/objects.ts'
import {
  hasNestedRequest,
  hasNestedSidecar,
  isMadeByWorkload,
  nameOf,
  readTemplate,
  type Manifest,
} from '../inject/workload.ts'
import {
  problemsOf,
  replicaProblems,
  unusedKeyWarnings,
  type WorkloadProblem,
} from '../inject/workload-problems.ts'

const PortReference = z.union([z.string(), z.int()])

const Service = z.looseObject({
  spec: z.looseObject({
    selector: Texts.nullish(),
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
  matchLabels: Texts.nullish(),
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

/** Flagger's Canary, which describes the port of the Services that Flagger makes. */
const Canary = z.object({
  spec: z.object({
    service: z.object({
      port: z.int(),
      targetPort: PortReference.nullish(),
      portDiscovery: z.boolean().nullish(),
      headless: z.boolean().nullish(),
    }),
  }),
})

export type CanaryService = z.output<typeof Canary>['spec']['service']

const Status = z.looseObject({
  status: z
    .looseObject({
      phase: z.string().nullish(),
      podIPs: z.array(z.looseObject({ ip: z.string() })).nullish(),
    })
    .nullish(),
})

/** An object's name in findings, its namespace, and its place in the input. */
export interface Read {
  readonly label: string
  readonly namespace: string
  /** If false, `namespace` is `default`, but the object may be applied to any namespace. */
  readonly hasNamespace: boolean
  readonly place: InputPosition
}

/** A Pod of a cluster, or a manifest's Pod as it will be after injection. */
export interface Subject extends Read {
  readonly name: string
  readonly live: boolean
  /** Whether the fence is not in the manifest yet: the injector is going to add it. */
  readonly pendingInjection: boolean
  /** Only the fields that `outline` keeps. */
  readonly pod: Pod
  /** The ports of a manifest's ordinary containers, before the webhook changes them. */
  readonly templatePorts: readonly Port[]
  readonly labels: Texts
  readonly addresses: readonly string[]
  /** The Pod's controller, such as `Deployment web`; undefined if it has none. */
  readonly workload: string | undefined
  /** Whether its annotations ask for a fence. */
  readonly asks: boolean
  readonly fence: PodFence | undefined
  readonly neighbours: readonly Neighbour[]
  /** Whether its sidecar only observes, with or without the injector. */
  readonly observes: boolean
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

/**
 * The API group of each audited kind. Other groups also have kinds named NetworkPolicy or Service.
 */
const KINDS: ReadonlyMap<string, string> = new Map([
  ['Service', ''],
  ['NetworkPolicy', 'networking.k8s.io'],
  ['EndpointSlice', 'discovery.k8s.io'],
  ['HorizontalPodAutoscaler', 'autoscaling'],
  ['ScaledObject', 'keda.sh'],
])

const NO_VOLUME =
  'the sidecar mounts no volume for its sqlite store, so the marks are lost with the container: mount a PersistentVolumeClaim at its data folder'

/** An object that runs the Pod template of another workload. */
export interface Borrower extends Read {
  readonly workload: string
  /** Describes the Services that it makes, if any. */
  readonly service: CanaryService | undefined
}

/** The objects that refer to each other. */
export type Objects = Pick<
  Cluster,
  'subjects' | 'services' | 'policies' | 'slices' | 'scalers' | 'borrowers'
>

export class Cluster {
  readonly subjects: Subject[] = []
  readonly services: Service[] = []
  readonly policies: NetworkPolicy[] = []
  readonly slices: EndpointSlice[] = []
  readonly scalers: Scaler[] = []
  readonly borrowers: Borrower[] = []
  /** The network policies of other API groups, such as Cilium's and Calico's. */
  readonly foreignPolicies: Read[] = []
  /** The findings that concern a single object. */
  readonly findings: AuditFinding[] = []
  /** What is probably wrong, but may be intended. */
  readonly notes: string[] = []
  readonly doubts: Doubt[] = []
  readonly #configMapsOf: (namespace?: string) => ConfigMaps
  readonly #injector: Injector | undefined

  /**
   * With an `injector`, a manifest's Pods are added as they would be after injection. Without one,
   * they are added unchanged.
   */
  constructor(
    configMapsOf: (namespace?: string) => ConfigMaps = () => NO_CONFIG_MAPS,
    injector?: Injector,
  ) {
    this.#configMapsOf = configMapsOf
    this.#injector = injector
  }

  /**
   * Adds an object, or returns an error if it cannot be read. Ignores kinds that have nothing to do
   * with Pods.
   */
  add(object: Manifest, place: InputPosition): string | undefined {
    const { kind, apiVersion, metadata, spec, ports, endpoints } = object
    const named = {
      label: nameOf(object),
      namespace: metadata?.namespace || 'default',
      hasNamespace: Boolean(metadata?.namespace),
      place,
    }
    const group = KINDS.get(kind)
    if (group === undefined || (typeof apiVersion === 'string' && groupOf(apiVersion) !== group)) {
      if (kind.endsWith('NetworkPolicy')) this.foreignPolicies.push(named)
      return this.#addPods(object, named)
    }
    if (kind === 'EndpointSlice')
      return read(EndpointSlice, named, { ports, endpoints }, this.slices)
    // A patch for another tool may have no spec.
    if (!spec) return undefined
    if (kind === 'Service') return read(Service, named, { spec }, this.services)
    if (kind === 'NetworkPolicy') return read(NetworkPolicy, named, { spec }, this.policies)
    return read(Scaler, named, { spec }, this.scalers)
  }

  #addPods(object: Manifest, named: Read): string | undefined {
    const { metadata } = object
    const isPod = object.kind === 'Pod'
    if (isMadeByWorkload(object)) return undefined
    const workload = borrowedWorkloadOf(object)
    if (workload !== undefined) {
      const service = Canary.safeParse(object).data?.spec.service
      this.borrowers.push({ ...named, workload, service })
    }
    const template = readTemplate(object)
    if (template.kind === 'none') {
      const asks = this.#injector !== undefined && hasNestedRequest(object, this.#injector)
      if (asks || hasNestedSidecar(object)) {
        this.#doubt(object, ['its Pods are made by another program; check them in the cluster'])
      }
      return undefined
    }
    if (template.kind === 'invalid') return `${named.label}: ${template.error}`
    const live = isPod && typeof metadata?.uid === 'string'
    const status = live ? Status.safeParse(object).data?.status : undefined
    if (status?.phase === 'Succeeded' || status?.phase === 'Failed') return undefined

    const pod = live ? template.pod : this.#preview(object, template.pod, template.claimTemplates)
    const configMaps = this.#configMapsOf(metadata?.namespace || undefined)
    const settings = readSidecarSettings(pod, configMaps)
    const fence = settings && readFence(pod, settings)
    const isPreview = pod !== template.pod
    if (settings === undefined || fence === undefined) {
      this.#doubt(object, unreadProxyDoubts(pod, settings))
    } else {
      // Only `check` passes an injector. `inject` warns of the patterns itself.
      if (this.#injector !== undefined) this.#note(object, patternWarnings(settings))
      this.#note(object, delayWarnings(settings))
      this.#note(object, distantTimeWarnings(settings, Date.now()))
      this.#doubt(object, [
        ...sidecarDoubts(pod, settings, fence),
        ...storeProxyDoubts(pod, settings),
        ...workloadDoubts(object, fence),
      ])
      // `#preview` has already added these findings, and the injector mounts the store's volume.
      if (!isPreview) this.#checkOwnStore(object, settings, fence)
      // The injector refuses this, so here it concerns a running Pod or a manually written sidecar.
      const message = findMeshBypass(pod, fence)
      if (message !== undefined) {
        const isCertain = !settings.observes
        this.findings.push({ way: 'app-port-targeted', object: named.label, message, isCertain })
      }
    }
    const prefix = this.#injector?.prefix
    this.subjects.push({
      ...named,
      name: metadata?.name ?? '',
      live,
      pendingInjection: fence !== undefined && isPreview && readFence(template.pod) === undefined,
      pod: outline(pod, fence),
      templatePorts: live ? [] : template.pod.spec.containers.flatMap(({ ports }) => ports ?? []),
      labels: pod.metadata?.labels ?? {},
      addresses: (status?.podIPs ?? []).map(({ ip }) => ip),
      workload: isPod ? ownerOf(object) : `${object.kind} ${metadata?.name ?? ''}`,
      asks: prefix !== undefined && asksForFence(pod.metadata?.annotations ?? {}, prefix),
      fence,
      neighbours: fence === undefined ? [] : findNeighbours(pod, fence, configMaps),
      observes: settings?.observes === true || (isPreview && observes(template.pod)),
    })
    return undefined
  }

  #checkOwnStore(object: Manifest, settings: SidecarSettings, fence: PodFence): void {
    if (fence.sharedStore !== undefined) return
    const problems = replicaProblems(object, fence, settings.observes)
    // A single Pod with a claim works with any store, so the store's type need not be known.
    if (problems.length === 0 && fence.mountsStore && fence.hasOwnStore) return
    if (!settings.isKnown('store.type')) {
      this.#doubt(object, [unknownSetting(settings, 'store.type')])
      return
    }
    if (!fence.mountsStore) this.#doubt(object, [NO_VOLUME])
    this.#report(object, problems)
  }

  #report(object: Manifest, problems: readonly WorkloadProblem[]): void {
    for (const { about: way, message, fault } of problems) {
      this.findings.push({ way, object: nameOf(object), message, isCertain: fault !== undefined })
    }
  }

  #doubt(object: Manifest, messages: readonly string[]): void {
    this.doubts.push(...messages.map((message) => ({ object: nameOf(object), message })))
  }

  #note(object: Manifest, notes: readonly string[]): void {
    this.notes.push(...notes.map((note) => `${nameOf(object)}: ${note}`))
  }

  /** A manifest's Pod as it will be in the cluster. */
  #preview(object: Manifest, pod: Pod, claimTemplates: readonly string[]): Pod {
    if (this.#injector === undefined) return pod
    const decision = decide(pod, this.#injector, claimTemplates)
    this.#note(object, unusedKeyWarnings(object, pod, this.#injector))
    this.#report(object, problemsOf(object, pod, decision, this.#injector))
    // For a workload, `problemsOf` has already reported the refusal.
    const refusal = object.kind === 'Pod' ? denialOf(decision) : undefined
    if (refusal !== undefined) {
      this.#report(object, [{ about: 'refused', message: refusal.reason }])
    }
    return decision.kind === 'injected' ? decision.pod : pod
  }
}

function read<T>(schema: z.ZodType<T, T>, named: Read, fields: object, into: (Read & T)[]) {
  if (!fits(schema, fields)) return `${named.label}: ${errorIn(schema, fields)}`
  into.push(Object.assign(fields, named))
  return undefined
}

/**
 * Reduces a Pod to the fields that the audit reads. The complete Pods of a large cluster would not
 * fit into memory.
 */
function outline(pod: Pod, fence: PodFence | undefined): Pod {
  const reduce = (container: Container): Container => ({
    name: container.name,
    ports: container.ports,
    restartPolicy: container.restartPolicy,
    securityContext: {
      runAsUser: container.securityContext?.runAsUser ?? pod.spec.securityContext?.runAsUser,
    },
    volumeMounts: fence?.socketVolume === undefined ? undefined : container.volumeMounts,
  })
  const { containers, initContainers, hostNetwork, restartPolicy } = pod.spec
  const { [LINKERD_INJECT]: meshed = null, [SKIPPED_PORTS]: skipped = null } =
    pod.metadata?.annotations ?? {}
  return {
    metadata: fence && { annotations: { [LINKERD_INJECT]: meshed, [SKIPPED_PORTS]: skipped } },
    spec: {
      containers: containers.map(reduce),
      initContainers: initContainers?.map(reduce),
      hostNetwork,
      restartPolicy,
    },
  }
}

function groupOf(apiVersion: string): string {
  return apiVersion.includes('/') ? apiVersion.replace(/\/.*/, '') : ''
}

/** For each controller, the Pod label that holds the hash at the end of its ReplicaSet's name. */
const HASHES = { Deployment: 'pod-template-hash', Rollout: 'rollouts-pod-template-hash' }

/**
 * The workload that a Pod belongs to. If its owner is the ReplicaSet of a Deployment or Rollout,
 * returns that Deployment or Rollout.
 */
function ownerOf({ metadata }: Manifest): string | undefined {
  const [owner] = metadata?.ownerReferences ?? []
  if (owner === undefined) return undefined
  for (const [kind, label] of Object.entries(HASHES)) {
    const hash = metadata?.labels?.[label]
    if (owner.kind === 'ReplicaSet' && hash && owner.name.endsWith(`-${hash}`)) {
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

export function relate({
  subjects,
  services,
  policies,
}: Pick<Cluster, 'subjects' | 'services' | 'policies'>): Relations {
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

/**
 * Returns a function that finds the Pods matching a selector. It uses an index by label, because a
 * cluster may have thousands of Pods and selectors.
 */
function selectorOver(subjects: readonly Subject[]) {
  const byLabel = new Map<string, Subject[]>()
  const byNamespace = new Map<string, Subject[]>()
  for (const subject of subjects) {
    const { namespace } = subject
    add(byNamespace, namespace, subject)
    for (const [key, value] of Object.entries(subject.labels)) {
      add(byLabel, `${namespace}/${key}=${value ?? ''}`, subject)
    }
  }
  return (namespace: string, selector: Selector): readonly Subject[] => {
    const candidates = Object.entries(selector.matchLabels ?? {})
      .map(([key, value]) => byLabel.get(`${namespace}/${key}=${value ?? ''}`) ?? [])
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

export function matches({ matchLabels, matchExpressions }: Selector, labels: Texts): boolean {
  return (
    Object.entries(matchLabels ?? {}).every(
      ([key, value]) => key in labels && (labels[key] ?? '') === (value ?? ''),
    ) &&
    (matchExpressions ?? []).every(({ key, operator, values }) => {
      const value = labels[key]
      const isListed = value !== undefined && (values ?? []).includes(value ?? '')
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

/** Whether at least one source reaches the port: directly, or through Linkerd's tunnel. */
export function isOpen(applying: readonly NetworkPolicy[], pod: Pod, number: number): boolean {
  const tunnel = tunnelTo(pod, number)
  return admits(applying, pod, number) || (tunnel !== undefined && admits(applying, pod, tunnel))
}

/**
 * Whether the policies let at least one source connect to the port. Without a policy, all ingress
 * is allowed.
 */
export function admits(applying: readonly NetworkPolicy[], pod: Pod, number: number): boolean {
  const rules = applying.flatMap(({ spec }) => spec.ingress ?? [])
  return applying.length === 0 || rules.some((rule) => allowsIngress(rule, pod, number))
}

/** Whether a rule allows connections to the port of the Pod. A rule without ports allows all. */
export function allowsIngress({ ports }: Rule, pod: Pod, number: number): boolean {
  return (ports ?? []).length === 0 || (ports ?? []).some((one) => covers(one, pod, number))
}

export function covers({ port, endPort, protocol }: PolicyPort, pod: Pod, number: number): boolean {
  if (!isTcp({ protocol })) return false
  if (port === undefined || port === null) return true
  const from = resolvePort(pod, port)
  return from !== undefined && from <= number && number <= (endPort ?? from)
}

/** The `targetPort`, which defaults to `port`. Kubernetes treats 0 and "" as missing. */
export function targetOf({
  port,
  targetPort,
}: NonNullable<Service['spec']['ports']>[number]): string | number {
  return targetPort || port
}

/** The port number that a targetPort stands for. A Service takes the first port with the name. */
export function resolvePort(pod: Pod, reference: string | number): number | undefined {
  if (typeof reference === 'number') return reference
  return portsOf(pod).find((port) => port.name === reference && isTcp(port))?.containerPort
}

export function portsOf(pod: Pod) {
  return containersOf(pod).flatMap(({ container }) => container.ports ?? [])
}

/** Lists the names of up to three Pods for a message, and counts the rest. */
export function labels(subjects: readonly Subject[]): string {
  const shown = subjects.slice(0, 3).map(({ label }) => label)
  const more = subjects.length - shown.length
  return more === 0 ? shown.join(', ') : `${shown.join(', ')} and ${more} more`
}
