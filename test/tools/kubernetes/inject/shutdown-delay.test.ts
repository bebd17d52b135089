import assert from 'node:assert/strict'
import { test } from 'node:test'
import { loadConfig } from '../../../../src/config/config.ts'
import { configWarnings } from '../../../../src/config/warnings.ts'
import { reviewWorkload } from '../../../../src/tools/kubernetes/inject/workload-problems.ts'
import type { Container } from '../../../../src/tools/kubernetes/model/pod.ts'
import { runInject, runInjectCheck } from '../../../support/kubernetes/texts.ts'
import {
  containerOf,
  inject,
  INJECTOR,
  podOf,
  prefixed,
  without,
} from '../../../support/kubernetes/samples.ts'

const FLAGS = { image: INJECTOR.image, kubernetesVersion: '1.33' }
const DELAYED = 'routes: [/a]\nshutdownDelay: 5s'

function annotatedPod(native: string) {
  const annotations = prefixed({
    ...without('scope'),
    config: 'fence',
    'native-sidecar': native,
    steering: 'named-port',
  })
  return podOf({ metadata: { annotations } })
}

function configMap(text: string, metadata: object = { name: 'fence' }) {
  return { apiVersion: 'v1', kind: 'ConfigMap', metadata, data: { 'config.yaml': text } }
}

/** What `inject` and `inject check` say about the delay. */
function warningsFor(...objects: object[]): string[] {
  const text = objects.map((object) => JSON.stringify(object)).join('\n---\n')
  return [runInject, runInjectCheck]
    .flatMap((run) => run(text, FLAGS).messages)
    .filter((message) => message.includes('shutdownDelay'))
}

test('inject and the audit warn of a delay in the ConfigMap of a sidecar', () => {
  for (const pod of [annotatedPod('true'), annotatedPod('false')]) {
    for (const warnings of [
      warningsFor(configMap(DELAYED), pod),
      warningsFor(pod, configMap(DELAYED)),
    ]) {
      assert.equal(warnings.length, 2)
      for (const warning of warnings)
        assert.match(warning, /^Pod .*: ConfigMap fence: shutdownDelay is 5s.* kubelet/)
    }
  }
})

test('no other ConfigMap gets that warning', () => {
  for (const other of [
    configMap('shutdownDelay: 0s'),
    configMap('# shutdownDelay: 5s'),
    configMap('shutdownDelay: [5s'),
    configMap(DELAYED, { name: 'other' }),
    { ...configMap(''), data: { 'config.yaml': 'routes: [/a]', 'old.yaml': DELAYED } },
    { ...configMap(''), data: null },
  ]) {
    assert.deepEqual(warningsFor(other, annotatedPod('true')), [])
  }
  const pod = annotatedPod('true')
  const named = { ...pod, metadata: { ...pod.metadata, namespace: 'books' } }
  assert.deepEqual(
    warningsFor(configMap(DELAYED, { name: 'fence', namespace: 'other' }), named),
    [],
  )
  // `helm template` leaves the namespace out of some objects.
  assert.equal(warningsFor(configMap(DELAYED), named).length, 2)
})

test('a delay in the variable of a native sidecar gets a warning, also from the webhook', () => {
  const proxy: Container = {
    name: 'fencing-proxy',
    args: ['serve', '--upstream=http://127.0.0.1:9000'],
    env: [{ name: 'FENCING_PROXY_SHUTDOWN_DELAY', value: '5s' }],
  }
  const deploymentOf = (spec: object) => ({ kind: 'Deployment', spec: { template: { spec } } })
  const native = deploymentOf({
    initContainers: [{ ...proxy, restartPolicy: 'Always' }],
    containers: [{ name: 'app' }],
  })
  assert.equal(warningsFor(native).length, 2)
  assert.match(reviewWorkload(native, INJECTOR).warnings.join(), /shutdownDelay is 5s.* kubelet/)
  const alone = deploymentOf({ containers: [proxy] })
  assert.deepEqual([...warningsFor(alone), ...reviewWorkload(alone, INJECTOR).warnings], [])
})

test('an injected sidecar warns of the delay itself, because the webhook sees no ConfigMap', () => {
  const { pod } = inject(annotatedPod('true'))
  const variables = containerOf(pod, 'fencing-proxy').env ?? []
  const loaded = loadConfig({
    file: 'config.yaml',
    text: DELAYED,
    env: Object.fromEntries(variables.map(({ name, value }) => [name, value ?? undefined])),
    flags: { upstream: 'http://127.0.0.1:9000' },
  })
  assert.ok(loaded.ok)
  assert.match(configWarnings(loaded.config).join(), /shutdownDelay is 5s.* kubelet/)
  assert.deepEqual(inject(pod).patch, [])
})
