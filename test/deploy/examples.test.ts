import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { test } from 'node:test'
import { parseArgs } from 'node:util'
import { parseAllDocuments } from 'yaml'
import { loadConfig } from '../../src/config/config.ts'

/** Checks that the program accepts the arguments in the files under deploy/. */

function configOf({ args, env = [] }: Container) {
  assert.equal(args[0], 'serve')
  const text = { type: 'string' } as const
  const { values } = parseArgs({
    args: args.slice(1),
    options: {
      upstream: text,
      scope: { ...text, multiple: true },
      listen: text,
      admin: text,
      data: text,
    },
  })
  const { upstream = '', scope = [], data = '', listen, admin } = values
  const loaded = loadConfig({
    // The address of the Pod comes from the kubelet.
    env: Object.fromEntries(env.map(({ name, value = '10.0.0.7' }) => [name, value])),
    flags: { upstream, scope, data, ...(listen && { listen }), ...(admin && { admin }) },
  })
  assert.ok(loaded.ok, JSON.stringify(loaded))
  return loaded.config
}

interface Manifest {
  kind: string
  metadata: { name: string }
  spec: {
    ports?: { targetPort: string }[]
    replicas?: number
    template?: {
      spec: {
        terminationGracePeriodSeconds: number
        initContainers?: Container[]
        containers: Container[]
        volumes?: { name: string; persistentVolumeClaim?: { claimName: string } }[]
      }
    }
    volumeClaimTemplates?: { metadata: { name: string } }[]
    ingress?: { ports: { port: number }[] }[]
  }
}

interface Container {
  name: string
  args: string[]
  env?: { name: string; value?: string }[]
  restartPolicy?: string
  ports: { name: string; containerPort: number }[]
  volumeMounts: { name: string; mountPath: string }[]
}

/** Checks what every manifest with a proxy beside an API must fulfil. */
function checkFence(file: string) {
  const text = readFileSync(file, 'utf8')
  const objects = parseAllDocuments(text).map((document) => {
    assert.deepEqual(document.errors, [])
    return document.toJS() as Manifest
  })
  const ofKind = (kind: string) => objects.find((object) => object.kind === kind)
  const [service, policy] = [ofKind('Service'), ofKind('NetworkPolicy')]
  const workload = ofKind('StatefulSet') ?? ofKind('Deployment')
  const pod = workload?.spec.template?.spec
  const all = [...(pod?.initContainers ?? []), ...(pod?.containers ?? [])]
  const sidecar = all.find(({ name }) => name === 'fencing-proxy')
  assert.ok(sidecar)
  const config = configOf(sidecar)
  const listen = 'port' in config.listen ? config.listen.port : undefined
  const portOf = (name: string) => sidecar.ports.find((port) => port.name === name)?.containerPort
  assert.equal(portOf(service?.spec.ports?.[0]?.targetPort ?? ''), listen)
  assert.equal(portOf('fence-admin'), config.admin.port)
  const open = policy?.spec.ingress?.flatMap(({ ports }) => ports.map(({ port }) => port))
  assert.deepEqual(open, [listen, config.admin.port])
  assert.equal(workload?.spec.replicas, config.store.type === 'sqlite' ? 1 : 3)
  const mount = sidecar.volumeMounts.find(({ mountPath }) =>
    `${config.data}/`.startsWith(`${mountPath}/`),
  )
  assert.ok((pod?.terminationGracePeriodSeconds ?? 0) * 1000 > config.shutdownTimeoutMs)
  // The API must listen on loopback only, or there is a way around the fence.
  const app = pod?.containers.find(({ name }) => name !== 'fencing-proxy')
  assert.deepEqual(app?.args, [`--listen=${new URL(config.upstream.url).host}`])
  return { objects, workload, pod, mount, sidecar, config }
}

test('the StatefulSet names ports that exist, keeps the marks and allows enough time for a stop', () => {
  const { workload, pod, mount, sidecar } = checkFence('deploy/kubernetes/statefulset.yaml')
  assert.equal(workload.spec.volumeClaimTemplates?.[0]?.metadata.name, mount?.name)
  assert.equal(pod?.initContainers?.[0], sidecar)
  assert.equal(sidecar.restartPolicy, 'Always', 'native')
})

test('the Deployment for older servers does so too', () => {
  const { objects, workload, pod, mount } = checkFence('deploy/kubernetes/deployment-classic.yaml')
  const [volume] = pod?.volumes ?? []
  assert.equal(volume?.name, mount?.name)
  const claim = objects.find(({ kind }) => kind === 'PersistentVolumeClaim')
  assert.equal(claim?.metadata.name, volume?.persistentVolumeClaim?.claimName)
  assert.deepEqual(Object(workload.spec), { ...workload.spec, strategy: { type: 'Recreate' } })
  assert.equal(pod?.initContainers, undefined)
})

test('the Deployment with several replicas does so too, and shares its store', () => {
  const { config, sidecar } = checkFence('deploy/kubernetes/deployment-postgres.yaml')
  assert.ok(config.store.type === 'postgres')
  const { secret } = config.store
  assert.ok(sidecar.volumeMounts.some(({ mountPath }) => mountPath === secret))
  assert.deepEqual(config.advertise, { host: '10.0.0.7', port: 0 })
})
