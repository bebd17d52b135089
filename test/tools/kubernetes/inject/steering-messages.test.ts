import assert from 'node:assert/strict'
import { test } from 'node:test'
import { APP, inject, INJECTOR, podOf } from '../../../support/kubernetes/samples.ts'

test('a Pod whose sidecar has the name of the app’s port needs no steering, whatever its other settings', () => {
  const app = { ...APP, ports: [{ name: 'http-app', containerPort: 9000 }] }
  const ports = [{ name: 'http', containerPort: 15080 }]
  for (const settings of [
    { args: ['serve', '--upstream=http://127.0.0.1:9000'] },
    { env: [{ name: 'FENCING_PROXY_UPSTREAM', value: 'http://127.0.0.1:9000' }] },
  ]) {
    const sidecar = { name: 'fencing-proxy', image: INJECTOR.image, ports, ...settings }
    assert.equal(inject(podOf({ containers: [app, sidecar] })).unsteered, undefined)
  }
})
