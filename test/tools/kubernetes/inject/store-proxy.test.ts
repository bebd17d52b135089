import assert from 'node:assert/strict'
import { test } from 'node:test'
import { reviewWorkload } from '../../../../src/tools/kubernetes/inject/workload-problems.ts'
import type { Pod } from '../../../../src/tools/kubernetes/model/pod.ts'
import {
  API,
  assertApproved,
  assertNotChecked,
  deployment,
  FLAGS,
  NAMED,
  policy,
  POSTGRES,
  SQLITE,
  template,
  type Json,
} from '../audit/workloads.ts'
import { inject, INJECTOR, parsePod } from '../../../support/kubernetes/samples.ts'

const native = (name: string, image: string, more: Json = {}) => ({
  name,
  image,
  restartPolicy: 'Always',
  ...more,
})
const CLOUD_SQL = native('sql', 'example/cloud-sql-connectors/cloud-sql-proxy:2')
const POOL = native('pool', 'pool:1', { ports: [{ containerPort: 5432 }] })
const TUNNEL = native('tunnel', 'ssh:1')
const EXPORTER = native('stats', 'pgbouncer-exporter:1')
const MIGRATE = { name: 'migrate', image: 'books:1' }

const SHARED = { ...POSTGRES, ...NAMED }
const podWith = (initContainers: Json[], annotations: Record<string, string> = SHARED) =>
  template(annotations, { initContainers })
const namesIn = ({ spec }: Pod) => spec.initContainers?.map(({ name }) => name).join(' ')

function orderOf(pod: Json): string | undefined {
  const injected = inject(parsePod(pod)).pod
  assert.deepEqual(inject(injected).patch, [])
  return namesIn(injected)
}

test('the sidecar follows the leading native sidecars that serve its store, so it stops before them', () => {
  assert.equal(orderOf(podWith([CLOUD_SQL, MIGRATE])), 'sql fencing-proxy migrate')
  assert.equal(orderOf(podWith([CLOUD_SQL, POOL, TUNNEL])), 'sql pool fencing-proxy tunnel')
  assert.equal(
    orderOf(podWith([native('istio-proxy', 'a'), POOL])),
    'istio-proxy pool fencing-proxy',
  )
  const redirected = podWith([CLOUD_SQL, MIGRATE], { ...POSTGRES, steering: 'redirect' })
  assert.equal(orderOf(redirected), 'sql fencing-proxy fence-redirect migrate')
  const etcd = podWith([native('gateway', 'example/etcd:3')], { ...SHARED, store: 'etcd' })
  assert.equal(orderOf(etcd), 'gateway fencing-proxy')
  assertApproved(deployment(podWith([CLOUD_SQL, MIGRATE, EXPORTER])), policy(15080))
})

test('it follows no other init container, because that would not be fenced', () => {
  assert.equal(orderOf(podWith([MIGRATE, CLOUD_SQL])), 'fencing-proxy migrate sql')
  assert.equal(orderOf(podWith([TUNNEL, CLOUD_SQL])), 'fencing-proxy tunnel sql')
  assert.equal(orderOf(podWith([EXPORTER])), 'fencing-proxy stats')
  assert.equal(orderOf(podWith([{ ...POOL, restartPolicy: null }])), 'fencing-proxy pool')
  assert.equal(orderOf(podWith([CLOUD_SQL], { ...SQLITE, ...NAMED })), 'fencing-proxy sql')
  assert.equal(orderOf(podWith([CLOUD_SQL], { ...SHARED, store: 'etcd' })), 'fencing-proxy sql')
})

test('a sidecar that was injected before the store’s proxy moves behind it', () => {
  const { pod } = inject(parsePod(podWith([], { ...POSTGRES, steering: 'redirect' })))
  pod.spec.initContainers?.push(CLOUD_SQL, MIGRATE)
  assert.equal(orderOf(pod), 'fence-redirect sql fencing-proxy migrate')
})

test('a container that may serve the store, and stops too early, gets a warning', () => {
  const ordinary = { name: 'sql', image: CLOUD_SQL.image }
  for (const [pod, warning] of [
    [podWith([MIGRATE, CLOUD_SQL]), /container sql .*store/],
    [podWith([TUNNEL]), /container tunnel .*store/],
    [template(SHARED, { containers: [API, ordinary] }), /container sql .*store/],
  ] as const) {
    assertNotChecked(warning, deployment(pod), policy(15080))
    assert.match(
      reviewWorkload({ kind: 'Deployment', ...deployment(pod) }, INJECTOR).warnings.join(),
      warning,
    )
  }
  assertApproved(deployment(podWith([TUNNEL], { ...SQLITE, ...NAMED })), policy(15080))
})

test('a sidecar that the user has listed after such a container stays there', () => {
  const pod = podWith([TUNNEL, { name: 'fencing-proxy', image: INJECTOR.image }, MIGRATE])
  assert.equal(orderOf(pod), 'tunnel fencing-proxy migrate')
  assertApproved(
    deployment(podWith([TUNNEL, { name: 'fencing-proxy', image: FLAGS.image }])),
    policy(15080),
  )
})
