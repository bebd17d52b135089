import assert from 'node:assert/strict'
import { test } from 'node:test'
import { APP, containerOf, inject, podOf } from './samples.ts'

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
