/** When `inject` may choose `named-port` for a workload that has chosen no steering. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { at } from '../../../support/kubernetes/objects.ts'
import {
  deployment,
  NAMED,
  object,
  outputOf,
  refusalOf,
  service,
  SQLITE,
  template,
  within,
} from './workloads.ts'

const api = deployment(template(SQLITE))
const headless = (ports: object[]) =>
  object('Service', { clusterIP: 'None', selector: { app: 'books' }, ports })

test('inject demands a steering unless it sees a Service for the fenced port', () => {
  for (const others of [
    [],
    [service(9100)],
    [within('elsewhere', service(9000))],
    [object('Service', { selector: { app: 'films' }, ports: [{ port: 9000 }] })],
    [headless([])],
    [headless([{ port: 80, targetPort: 'http' }])],
  ]) {
    assert.match(
      refusalOf(api, ...others),
      /Deployment books: no annotation says how clients reach the fence.* steering: "named-port"/,
    )
  }
  refusalOf(deployment(template({ ...SQLITE, observe: 'true' })))
})

test('inject chooses named-port together with the Service, and accepts its own output without it', () => {
  for (const target of [9000, 'http']) {
    const [injected = {}, fixed] = outputOf(api, service(target))
    assert.equal(at(fixed, 'spec.ports.0.targetPort'), 'http')
    assert.deepEqual(outputOf(injected), [injected])
  }
})

test('inject needs no Service for a workload that has chosen its steering', () => {
  for (const choice of [NAMED, { steering: 'none' }, { 'port-variable': 'PORT' }])
    outputOf(deployment(template({ ...SQLITE, ...choice })))
})
