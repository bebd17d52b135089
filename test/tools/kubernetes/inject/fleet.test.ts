import assert from 'node:assert/strict'
import { describe, test } from 'node:test'
import { runInject } from '../../../support/kubernetes/texts.ts'
import { containerOf, denial, inject, podOf } from '../../../support/kubernetes/samples.ts'

/** Tests the injector's settings that hold for every Pod. */

const NAMED = { steering: 'named-port' }

describe('the resources of all sidecars', () => {
  const defaults = { 'cpu-limit': '250m', 'memory-request': '200Mi' }

  test('are those of the injector, and the rest is as without them', () => {
    assert.deepEqual(containerOf(inject(podOf(), { defaults }).pod, 'fencing-proxy').resources, {
      requests: { cpu: '100m', memory: '200Mi' },
      limits: { cpu: '250m', memory: '512Mi' },
    })
  })

  test('give way to a Pod’s annotations, and contradictions are refused', () => {
    const own = podOf({ annotations: { 'cpu-limit': '2' } })
    const { resources } = containerOf(inject(own, { defaults }).pod, 'fencing-proxy')
    assert.deepEqual(resources, {
      requests: { cpu: '100m', memory: '200Mi' },
      limits: { cpu: '2', memory: '512Mi' },
    })
    const low = podOf({ annotations: { 'memory-limit': '128Mi' } })
    assert.match(
      denial(low, { defaults }),
      /memory-request: "200Mi": valid: at most memory-limit, which is 128Mi/,
    )
  })

  test('do not ask for a fence by themselves', () => {
    const { output } = runInject('{kind: Pod, spec: {containers: [{name: a}]}}', {
      image: 'x',
      cpuLimit: '2',
      imagePullSecret: ['registry'],
    })
    assert.doesNotMatch(output, /fencing-proxy|registry/)
  })
})

describe('pull secrets for the sidecar’s image', () => {
  const pullSecrets = ['registry', 'mirror']
  const added = [{ name: 'registry' }, { name: 'mirror' }]

  test('are added to the Pod once, after its own', () => {
    const { pod } = inject(podOf(), { pullSecrets })
    assert.deepEqual(pod.spec.imagePullSecrets, added)
    assert.deepEqual(inject(pod, { pullSecrets }).patch, [])
    const own = [{ name: 'apps' }, { name: 'mirror' }]
    const both = inject(podOf({ spec: { imagePullSecrets: own } }), { pullSecrets })
    assert.deepEqual(both.pod.spec.imagePullSecrets, [...own, { name: 'registry' }])
  })

  test('in a manifest come with a warning, since they displace those of the ServiceAccount', () => {
    const flags = { image: 'example/fencing-proxy:2', imagePullSecret: ['registry'] }
    const warned = (spec: Record<string, unknown>) =>
      runInject(
        JSON.stringify({ kind: 'Pod', ...podOf({ annotations: NAMED, spec }) }),
        flags,
      ).messages.some((line) => /pull secrets of its ServiceAccount no longer apply/.test(line))
    assert.ok(warned({}))
    assert.ok(!warned({ imagePullSecrets: [{ name: 'apps' }] }))
  })
})

describe('where the cluster assigns users, as OpenShift does', () => {
  const assignsUsers = true

  test('the sidecar asks for no user, but must not be root', () => {
    const { pod } = inject(podOf(), { assignsUsers })
    const { securityContext } = containerOf(pod, 'fencing-proxy')
    assert.ok(
      securityContext && !('runAsUser' in securityContext || 'runAsGroup' in securityContext),
    )
    assert.equal(securityContext['runAsNonRoot'], true)
  })

  test('nobody is told to set a group for the volume, which the cluster would refuse', () => {
    const text = JSON.stringify({
      kind: 'Pod',
      ...podOf({ annotations: NAMED, spec: { securityContext: {} } }),
    })
    const told = (openshift: boolean) => runInject(text, { image: 'x', openshift }).messages.join()
    assert.match(told(false), /fsGroup/)
    assert.doesNotMatch(told(true), /fsGroup|65532/)
  })

  test('the user that it was given stays when the injector is called again', () => {
    const { pod } = inject(podOf(), { assignsUsers })
    const { securityContext } = containerOf(pod, 'fencing-proxy')
    assert.ok(securityContext)
    securityContext.runAsUser = 1000680000
    assert.deepEqual(inject(pod, { assignsUsers }).patch, [])
  })
})
