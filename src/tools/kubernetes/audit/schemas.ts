/** The fields that the audit reads of each kind of object. */
import * as z from 'zod'
import { Texts } from '../model/pod.ts'
import type { InputPosition } from '../text/objects.ts'

const PortReference = z.union([z.string(), z.int()])

export const Service = z.looseObject({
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

export const Selector = z.looseObject({
  matchLabels: Texts.nullish(),
  matchExpressions: z
    .array(
      z.object({ key: z.string(), operator: z.string(), values: z.array(z.string()).nullish() }),
    )
    .nullish(),
})

export const PolicyPort = z.looseObject({
  port: PortReference.nullish(),
  endPort: z.int().nullish(),
  protocol: z.string().nullish(),
})

const Peer = z.looseObject({
  podSelector: Selector.nullish(),
  namespaceSelector: Selector.nullish(),
  ipBlock: z.unknown().optional(),
})

export const Rule = z.looseObject({
  ports: z.array(PolicyPort).nullish(),
  from: z.array(Peer).nullish(),
})

export const EgressRule = z.looseObject({
  ports: z.array(PolicyPort).nullish(),
  to: z.array(Peer).nullish(),
})

export const NetworkPolicy = z.looseObject({
  spec: z.looseObject({
    podSelector: Selector.nullish(),
    policyTypes: z.array(z.string()).nullish(),
    ingress: z.array(Rule).nullish(),
    egress: z.array(EgressRule).nullish(),
  }),
})

export const EndpointSlice = z.looseObject({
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
export const Scaler = z.looseObject({
  spec: z.looseObject({
    scaleTargetRef: z.looseObject({ kind: z.string().nullish(), name: z.string() }),
    maxReplicas: z.int().nullish(),
    maxReplicaCount: z.int().nullish(),
  }),
})

/** Flagger's Canary, which describes the port of the Services that Flagger makes. */
export const Canary = z.object({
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

export const Status = z.looseObject({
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

export type Service = Read & z.output<typeof Service>
export type NetworkPolicy = Read & z.output<typeof NetworkPolicy>
export type EndpointSlice = Read & z.output<typeof EndpointSlice>
export type Scaler = Read & z.output<typeof Scaler>
export type Selector = z.output<typeof Selector>
export type Rule = z.output<typeof Rule>
export type EgressRule = z.output<typeof EgressRule>
export type PolicyPort = z.output<typeof PolicyPort>
