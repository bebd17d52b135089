import assert from 'node:assert/strict'
import { test } from 'node:test'
import { loadConfig } from '../../../../src/config/config.ts'
import { readFence } from '../../../../src/tools/kubernetes/inject/pod-fence.ts'
import type { Pod } from '../../../../src/tools/kubernetes/model/pod.ts'
import {
  containerOf,
  denial,
  inject,
  podOf,
  prefixed,
} from '../../../support/kubernetes/samples.ts'

test('with app-address: pod, the upstream is the address of the Pod, in IPv4 or IPv6', () => {
  for (const [more, port] of [
    [{}, 8080],
    [{ 'port-variable': 'PORT' }, 15082],
  ] as const) {
    const { pod } = inject(podOf({ annotations: { 'app-address': 'pod', ...more } }))
    assert.deepEqual(inject(pod).patch, [])
    assert.equal(readFence(pod)?.openPort, port)
    const { args, env } = containerOf(pod, 'fencing-proxy')
    const variable = env?.find((one) => JSON.stringify(one).includes('status.podIP'))?.name
    for (const [ip, host] of [
      ['10.1.0.7', '10.1.0.7'],
      ['fd00::7', '[fd00::7]'],
    ] as const) {
      const upstream = args?.[args.indexOf('--upstream') + 1]?.replace(`$(${variable})`, ip)
      const loaded = loadConfig({ env: {}, flags: { upstream, scope: ['/{a}'] } })
      assert.equal(loaded.ok && loaded.config.upstream.url, `http://${host}:${port}`)
    }
  }
})

test('an app on a socket has no address', () => {
  const annotations = { 'app-address': 'pod', 'app-socket': '/run/app/api.sock' }
  assert.match(denial(podOf({ annotations })), /app-socket is set too/)
})

const podIpsOf = (pod: Pod) =>
  containerOf(pod, 'fencing-proxy').env?.find(({ name }) => name === 'FENCING_POD_IPS')?.valueFrom

test("with each steering, the sidecar learns the Pod's addresses, unless source-address is loopback", () => {
  for (const annotations of [
    { steering: 'named-port' },
    { steering: 'redirect' },
    { steering: 'none' },
    { 'port-variable': 'PORT' },
    { 'app-moved-to': '9000', 'source-address': 'pod' },
  ]) {
    const { pod } = inject(podOf({ annotations }))
    assert.deepEqual(podIpsOf(pod), { fieldRef: { apiVersion: 'v1', fieldPath: 'status.podIPs' } })
    assert.deepEqual(inject(pod).patch, [])
    Object.assign(pod.metadata?.annotations ?? {}, prefixed({ 'source-address': 'loopback' }))
    assert.equal(podIpsOf(inject(pod).pod), undefined)
  }
})

test('source-address is refused if the sidecar connects to no loopback port', () => {
  for (const annotations of [{ 'app-address': 'pod' }, { 'app-socket': '/run/app/api.sock' }]) {
    assert.equal(podIpsOf(inject(podOf({ annotations })).pod), undefined)
    const pod = podOf({ annotations: { ...annotations, 'source-address': 'loopback' } })
    assert.match(denial(pod), /source-address: "loopback": it has no effect/)
  }
})
