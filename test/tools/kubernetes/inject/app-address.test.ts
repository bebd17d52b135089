import assert from 'node:assert/strict'
import { test } from 'node:test'
import { loadConfig } from '../../../../src/config/config.ts'
import { readFence } from '../../../../src/tools/kubernetes/inject/pod-fence.ts'
import { containerOf, denial, inject, podOf } from '../../../support/kubernetes/samples.ts'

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
