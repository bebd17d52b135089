/** Pods for each row of "Pods that are refused" in the manual. */
import type { Pod } from '../../../src/tools/kubernetes/model/pod.ts'
import { APP, podOf, type Parts } from './samples.ts'

interface RiskyPod {
  readonly pod: Pod
  /** Matches the refusal. */
  readonly reason: RegExp
  /** The Pod after the manual's remedy. */
  readonly corrected: Pod
}

const steered = ({ annotations, ...parts }: Parts) =>
  podOf({ annotations: { steering: 'named-port', ...annotations }, ...parts })

const withApp = (more: object, annotations = {}) =>
  steered({ annotations, containers: [{ ...APP, ...more }] })

const OWNER = { apiVersion: 'apps/v1', kind: 'StatefulSet', name: 'web', uid: '1' }

const replica = (name: string) => steered({ metadata: { name, ownerReferences: [OWNER] } })

const MOUNT = { name: 'data', mountPath: '/data' }
const OTHER_NAME = { ports: [{ name: 'tcp', containerPort: 8080 }] }
const OTHER_NUMBER = { ports: [{ name: 'main', containerPort: 5432 }] }
const TWO_PORTS = { ports: [{ containerPort: 9000 }, ...APP.ports] }

export const RISKY_PODS = {
  'no steering': {
    pod: podOf(),
    reason: /no annotation says how clients reach the fence/,
    corrected: steered({}),
  },
  'another container on the store volume': {
    pod: withApp({ volumeMounts: [MOUNT] }),
    reason: /container app mounts the whole volume data/,
    corrected: withApp({ volumeMounts: [{ ...MOUNT, subPath: 'app' }] }),
  },
  'the port name of another protocol': {
    pod: withApp(OTHER_NAME),
    reason: /has the name of another protocol/,
    corrected: withApp(OTHER_NAME, { 'app-port': 'tcp' }),
  },
  'the port number of another protocol': {
    pod: withApp(OTHER_NUMBER),
    reason: /has the usual number of another protocol/,
    corrected: withApp(OTHER_NUMBER, { 'app-port': '5432' }),
  },
  'several ports, of which one has a name': {
    pod: withApp(TWO_PORTS),
    reason: /more than one port could be the one to fence/,
    corrected: withApp(TWO_PORTS, { 'app-port': 'http' }),
  },
  'the second SQLite store of a StatefulSet': {
    pod: replica('web-1'),
    reason: /web-1 is not the first replica/,
    corrected: replica('web-0'),
  },
} satisfies Record<string, RiskyPod>
