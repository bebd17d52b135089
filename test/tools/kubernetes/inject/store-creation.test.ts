import assert from 'node:assert/strict'
import { test } from 'node:test'
import { parse } from 'yaml'
import { decide } from '../../../../src/tools/kubernetes/inject/patch.ts'
import { reviewWorkload } from '../../../../src/tools/kubernetes/inject/workload-problems.ts'
import type { Pod } from '../../../../src/tools/kubernetes/model/pod.ts'
import {
  containerOf,
  denial,
  inject,
  INJECTOR,
  parsePod,
  podOf,
  prefixed,
  without,
  type Annotations,
} from '../../../support/kubernetes/samples.ts'
import { runInject, runInjectCheck } from '../../../support/kubernetes/texts.ts'

const FLAGS = { image: INJECTOR.image, kubernetesVersion: '1.33' }
const EPHEMERAL = { 'allow-ephemeral-store': 'true' }

const inHours = (hours: number) => new Date(Date.now() + hours * 3_600_000).toISOString()

const podWithoutVolume = (more: Annotations) =>
  podOf({ metadata: { annotations: prefixed({ ...without('store-volume'), ...more }) } })

function creationOf(pod: Pod): Record<string, unknown> {
  const env = containerOf(pod, 'fencing-proxy').env ?? []
  const ours = env.filter(({ name }) => name.startsWith('FENCING_PROXY_STORE_CREATE'))
  return Object.fromEntries(ours.map(({ name, value }) => [name, value]))
}

test('a sidecar always creates its store only if that is lost with the Pod', () => {
  const scratch = { volumes: [{ name: 'data', emptyDir: {} }] }
  const onScratch = podOf({ annotations: EPHEMERAL, spec: scratch })
  for (const ephemeral of [podWithoutVolume(EPHEMERAL), onScratch]) {
    const { pod } = inject(ephemeral)
    assert.deepEqual(creationOf(pod), { FENCING_PROXY_STORE_CREATE: 'always' })
    assert.deepEqual(inject(pod).patch, [])
  }
  for (const lasting of [
    podOf(),
    podOf({ annotations: EPHEMERAL }),
    podWithoutVolume({ ...EPHEMERAL, 'store-claim': 'marks' }),
    podWithoutVolume({ store: 'etcd', 'store-name': 'a', 'store-secret': 'a' }),
  ]) {
    assert.deepEqual(creationOf(inject(lasting).pod), {})
  }
  const withClaimTemplate = decide(onScratch, INJECTOR, ['data'])
  assert.deepEqual(withClaimTemplate.kind === 'injected' && creationOf(withClaimTemplate.pod), {})
})

test('store-create-until reaches the sidecar at any time, and leaves with the annotation', () => {
  for (const time of [inHours(-1), inHours(1), inHours(48), '2027-01-31T18:00:00+02:00']) {
    const { pod } = inject(podOf({ annotations: { 'store-create-until': time } }))
    assert.deepEqual(creationOf(pod), { FENCING_PROXY_STORE_CREATE_UNTIL: time })
    assert.deepEqual(creationOf(inject({ ...pod, metadata: podOf().metadata }).pod), {})
  }
})

test('store-create-until needs a whole time, with a zone', () => {
  for (const time of ['2027-01-31', '2027-01-31T18:00:00', '24h']) {
    const reason = denial(podOf({ annotations: { 'store-create-until': time } }))
    assert.match(reason, /store-create-until: .*a time with seconds and a zone/)
  }
})

test('inject takes an unquoted time, and quotes it for parsers that would read a date', () => {
  const time = '2027-01-31T18:00:00Z'
  const text = JSON.stringify(
    podOf({ annotations: { 'store-create-until': time, steering: 'named-port' } }),
  )
  const { output } = runInject(`# YAML\n${text.replace(`"${time}"`, ` ${time} `)}`, FLAGS)
  const { spec } = parse(output, { version: '1.1' }) as Pod
  assert.deepEqual(creationOf(parsePod({ spec })), { FENCING_PROXY_STORE_CREATE_UNTIL: time })
})

test('the webhook, inject and the audit warn only of a time that is over 24 hours away', () => {
  for (const [hours, count] of [
    [-1, 0],
    [23, 0],
    [25, 1],
  ] as const) {
    const pod = podOf({
      annotations: { 'store-create-until': inHours(hours), steering: 'named-port' },
    })
    for (const messages of [
      reviewWorkload({ kind: 'Deployment', spec: { template: pod } }, INJECTOR).warnings,
      runInject(JSON.stringify(pod), FLAGS).messages,
      runInjectCheck(JSON.stringify(pod), FLAGS).messages,
    ]) {
      assert.equal(messages.filter((line) => line.includes('24 hours')).length, count)
    }
  }
})
