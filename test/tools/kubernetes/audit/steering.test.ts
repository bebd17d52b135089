/** When `inject` may choose `named-port` for a workload that has chosen no steering. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { at } from '../../../support/kubernetes/objects.ts'
import {
  API,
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

test('inject does not blame a nameless port that its Service names, if something else is wrong', () => {
  const containers = [{ ...API, ports: [{ containerPort: 9000 }] }]
  const refusal = refusalOf(deployment(template({}, { containers })), service(9000))
  assert.match(refusal, /store-claim/)
  assert.doesNotMatch(refusal, /has no Service|has no name/)
})

test('inject demands a Service for each workload, also if their generated names begin alike', () => {
  const pod = (app: string) => {
    const { metadata, spec } = template(SQLITE)
    const own = { generateName: 'api-', labels: { app } }
    return { kind: 'Pod', metadata: { ...(metadata as object), ...own }, spec }
  }
  assert.match(refusalOf(pod('books'), pod('films'), service('http')), /has no Service/)
})
