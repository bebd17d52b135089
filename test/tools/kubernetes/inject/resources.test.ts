import assert from 'node:assert/strict'
import { test } from 'node:test'
import { reviewWorkload } from '../../../../src/tools/kubernetes/inject/workload-problems.ts'
import { injectManifests } from '../../../support/kubernetes/texts.ts'
import {
  APP,
  INJECTOR,
  containerOf,
  inject,
  podOf,
  type Parts,
} from '../../../support/kubernetes/samples.ts'

function fit(resources: object, own: object = {}, initContainers: object[] = []) {
  const { pod, warning } = inject(
    podOf({ spec: { resources, initContainers }, containers: [{ ...APP, resources: own }] }),
  )
  assert.deepEqual(pod.spec.resources, resources)
  assert.deepEqual(inject(pod).patch, [])
  return { ...containerOf(pod, 'fencing-proxy').resources, warning }
}

test('the sidecar gets no more than the resources of the Pod leave', () => {
  const budget = { cpu: 0.3, memory: '256Mi' }
  const { requests, limits, warning } = fit(
    { requests: budget, limits: budget },
    { limits: { cpu: '300m', memory: '200Mi' } },
  )
  assert.deepEqual(requests, { cpu: '0', memory: '56Mi' })
  assert.deepEqual(limits, { cpu: '300m', memory: '256Mi' })
  assert.match(warning, /leave it 100m of cpu and 128Mi of memory/)
})

test('an init container runs beside the sidecar, but not beside the app', () => {
  const init = { name: 'init', resources: { requests: { cpu: '950m' } } }
  assert.equal(
    fit({ requests: { cpu: 1 } }, { requests: { cpu: '500m' } }, [init]).requests?.cpu,
    '50m',
  )
})

test('a Pod whose request defaults to its limit keeps that default', () => {
  const { requests, limits } = fit({ limits: { memory: '1Gi' } })
  assert.deepEqual([requests, limits], [{ cpu: '100m' }, { cpu: '1' }])
})

const LIMITS = { cpu: '500m', memory: '1Gi' }
const withResources = (resources: object) => ({ containers: [{ ...APP, resources }] })
const GUARANTEED = withResources({ limits: LIMITS })

/** Whether the injector warns of the class. Asserts that a Pod, its workload and its manifest agree. */
function warnsOfClass({ annotations, ...parts }: Parts): boolean {
  const template = podOf({ ...parts, annotations: { 'port-variable': 'PORT', ...annotations } })
  const workload = { apiVersion: 'apps/v1', kind: 'StatefulSet', spec: { template } }
  const { pod, warning } = inject(template)
  assert.deepEqual(containerOf(pod, 'app').resources, containerOf(template, 'app').resources)
  const manifest = injectManifests(JSON.stringify(workload), INJECTOR)
  assert.ok(manifest.kind === 'injected')
  const [first = false, ...others] = [
    [warning],
    [inject(pod).warning],
    reviewWorkload(workload, INJECTOR).warnings,
    manifest.warnings,
  ].map((lines) => lines.some((line) => line.includes('from Guaranteed to Burstable')))
  assert.deepEqual(others, [first, first, first])
  return first
}

test('a Pod that loses the class Guaranteed gets a warning, whose remedy works', () => {
  assert.ok(warnsOfClass(GUARANTEED))
  assert.ok(warnsOfClass(withResources({ limits: LIMITS, requests: { cpu: 0.5 } })))
  assert.ok(warnsOfClass({ ...GUARANTEED, annotations: { 'cpu-request': '1' } }))
  assert.match(
    inject(podOf(GUARANTEED)).warning,
    /set cpu-request: "1" and memory-request: "512Mi"/,
  )
  const annotations = { 'cpu-request': '1', 'memory-request': '512Mi' }
  assert.ok(!warnsOfClass({ ...GUARANTEED, annotations }))
})

test('a Pod that was not Guaranteed, or whose own resources decide its class, gets no such warning', () => {
  for (const parts of [
    {},
    withResources({ limits: { memory: '1Gi' } }),
    withResources({ limits: { ...LIMITS, cpu: 0 } }),
    withResources({ limits: LIMITS, requests: { cpu: '100m' } }),
    { ...GUARANTEED, spec: { initContainers: [{ name: 'init' }] } },
    { ...GUARANTEED, spec: { resources: { limits: { cpu: 2, memory: '2Gi' } } } },
  ]) {
    assert.ok(!warnsOfClass(parts), JSON.stringify(parts))
  }
})
