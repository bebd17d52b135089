import assert from 'node:assert/strict'
import { test } from 'node:test'
import { decide, denialOf } from '../../../../src/tools/kubernetes/inject/patch.ts'
import { checkManifests, injectManifests } from '../../../support/kubernetes/texts.ts'
import { containerOf, inject, INJECTOR, podOf } from '../../../support/kubernetes/samples.ts'

function withImage(image: string) {
  const { pod } = inject(podOf({ annotations: { steering: 'redirect' } }))
  for (const container of pod.spec.initContainers ?? []) container.image = image
  return pod
}

test('an image that another webhook has pointed to a mirror, or pinned, stays', () => {
  for (const image of [
    'mirror.example:5000/hub/example/fencing-proxy:2',
    'mirror.example/example-fencing-proxy:2-copy-17',
    'mirror.example/fencing-proxy@sha256:ab',
    'example/fencing-proxy:2@sha256:ab',
  ]) {
    assert.deepEqual(inject(withImage(image)).patch, [], image)
  }
})

test('another version is replaced', () => {
  for (const image of ['example/fencing-proxy:1', 'mirror.example/fencing-proxy:12']) {
    assert.deepEqual(inject(withImage(image)).pod, withImage(INJECTOR.image), image)
  }
})

test('the sidecar fence-proxy of the first build is refused with its upgrade step', () => {
  const pod = withImage('fencing-proxy:0.1.0')
  containerOf(pod, 'fencing-proxy').name = 'fence-proxy'
  const step = /fence-proxy.*inject of 1\.0\.4.*changelog/
  assert.match(denialOf(decide(pod, INJECTOR))?.reason ?? '', step)
  for (const command of [injectManifests, checkManifests])
    assert.match(JSON.stringify(command(JSON.stringify(pod), INJECTOR)), step)
})

test('another container may have the name fence-proxy', () => {
  const pod = podOf()
  pod.spec.containers.push({ name: 'fence-proxy', image: 'other' })
  assert.equal(decide(pod, INJECTOR).kind, 'injected')
})

test('the annotation legacy is refused with its upgrade step', () => {
  const denial = denialOf(decide(podOf({ annotations: { legacy: 'bare-tokens' } }), INJECTOR))
  assert.match(denial?.reason ?? '', /fencing-proxy\.io\/legacy: .*remove it.*changelog/)
})

test('inject -f always writes the image that it is given', () => {
  const result = injectManifests(
    JSON.stringify(withImage('mirror.example/fencing-proxy:2')),
    INJECTOR,
  )
  assert.ok(result.kind === 'injected')
  assert.doesNotMatch(result.yaml, /mirror/)
})
