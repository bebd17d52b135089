import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { describe, test } from 'node:test'
import { evaluate } from '@marcbachmann/cel-js'
import fc from 'fast-check'
import { decide } from '../../../src/tools/kubernetes/inject/patch.ts'
import { KEYS, WRITTEN } from '../../../src/tools/kubernetes/inject/settings.ts'
import { INJECTOR, ENOUGH, inject, podOf, prefixed } from '../../support/kubernetes/samples.ts'
import { CASES, podWith } from '../../deploy/asking.ts'
import { at, ofKind, readObjects, type KubernetesObject } from '../../support/kubernetes/objects.ts'
import { kubectl, lackingTools, renderChart } from '../../support/tools.ts'

/**
 * Tests for which Pods the API server calls the injector, and which it refuses by itself. An evaluator of
 * CEL takes the place of the server, which test/system/cluster asks the same.
 */

const skip = lackingTools()
const key = 'fencing-proxy.io/inject'

interface Rule {
  readonly name?: string
  readonly expression: string
}

function holds({ expression }: Rule, object: unknown): boolean {
  const result: unknown = evaluate(expression, { object })
  assert.equal(typeof result, 'boolean', expression)
  return result === true
}

/** As in the API server, one false condition is enough, even if another one fails. */
function allHold(rules: readonly Rule[], object: unknown): boolean {
  const results = rules.map((rule) => {
    try {
      return holds(rule, object)
    } catch (error) {
      return error as Error
    }
  })
  if (results.includes(false)) return false
  for (const result of results) if (result instanceof Error) throw result
  return true
}

async function rulesOf(...settings: string[]) {
  return rulesIn(readObjects(await renderChart('1.36.2', settings)))
}

async function rulesOfOverlay() {
  return rulesIn(readObjects(await kubectl('kustomize', 'deploy/kustomize/overlays/cert-manager')))
}

function rulesIn(objects: readonly KubernetesObject[]) {
  const list = (object: KubernetesObject, where: string) => at(object, where) as Rule[]
  const conditions = list(
    ofKind(objects, 'MutatingWebhookConfiguration'),
    'webhooks.0.matchConditions',
  )
  const policy = ofKind(objects, 'ValidatingAdmissionPolicy')
  const binding = ofKind(objects, 'ValidatingAdmissionPolicyBinding')
  assert.equal(at(binding, 'spec.policyName'), policy.metadata.name)
  assert.deepEqual(at(binding, 'spec.validationActions'), ['Deny'])
  const policyConditions = list(policy, 'spec.matchConditions')
  const validations = list(policy, 'spec.validations')
  return {
    isAsked: (pod: object) => allHold(conditions, pod),
    isRefused: (pod: object) =>
      allHold(policyConditions, pod) && !validations.every((rule) => holds(rule, pod)),
  }
}

/** The annotations that ask for nothing by themselves, as the conditions list them. */
const LIST = `'/(${[...KEYS, ...WRITTEN].filter((name) => name !== 'inject').join('|')})$'`

describe('the list of known annotations is complete in', () => {
  for (const file of [
    'helm/fencing-proxy-injector/templates/_helpers.tpl',
    'kustomize/base/webhooks.yaml',
    'kustomize/base/admission-policy.yaml',
  ]) {
    test(`deploy/${file}`, () => {
      const listed = /key\.matches\((.*?)\)\)\)/.exec(readFileSync(`deploy/${file}`, 'utf8'))?.[1]
      assert.equal(listed, LIST, `write key.matches(${LIST}) there`)
    })
  }
})

/** Both conditions must choose the same Pods. */
describe('webhook and policy apply to', { skip }, () => {
  for (const [where, load] of [
    ['chart', () => rulesOf()],
    ['overlay', rulesOfOverlay],
  ] as const) {
    test(`exactly the Pods that ask for a fence, in the ${where}`, async () => {
      const { isAsked, isRefused } = await load()
      for (const [what, pod, asks] of CASES) {
        const injected = decide(pod, INJECTOR).kind !== 'ignored'
        const responses = { isAsked: isAsked(pod), isRefused: isRefused(pod), injected }
        assert.deepEqual(responses, { isAsked: asks, isRefused: asks, injected: asks }, what)
      }
    })
  }

  test('exactly the Pods that the injector does not ignore, whatever their annotations and labels', async () => {
    const { isAsked, isRefused } = await rulesOf()
    const entries = fc.dictionary(
      fc.constantFrom(
        key,
        'fencing-proxy.io/scope',
        'fencing-proxy.io/injcet',
        'fencing-proxy.io/status',
        'other/inject',
      ),
      fc.constantFrom('true', 'false', 'True', '', '/jobs/{job}/**'),
    )
    const maybe = fc.option(entries, { nil: undefined })
    fc.assert(
      fc.property(maybe, maybe, (annotations, labels) => {
        const pod = podWith(annotations, labels)
        const asks = decide(pod, INJECTOR).kind !== 'ignored'
        assert.equal(isAsked(pod), asks)
        assert.equal(isRefused(pod), asks)
      }),
      { numRuns: 2_000 },
    )
  })

  test('Pods with the prefix of the release', async () => {
    const { isAsked, isRefused } = await rulesOf('prefix=fence.example.com')
    for (const asks of [isAsked, isRefused]) {
      assert.ok(asks(podWith({ 'fence.example.com/inject': 'true' })))
      assert.ok(asks(podWith(undefined, { 'fence.example.com/inject': 'true' })))
      assert.ok(!asks(podWith({ [key]: 'true' }, { [key]: 'true' })))
    }
  })

  test('none of the injector’s own Pods, so that it can start while it is down (vault-k8s #258)', async () => {
    const objects = readObjects(await renderChart('1.36.2', ['podAnnotations.a=b']))
    const own = at(ofKind(objects, 'Deployment'), 'spec.template') as object
    const { isAsked, isRefused } = await rulesOf()
    assert.ok(!isAsked(own))
    assert.ok(!isRefused(own))
  })
})

describe('the injector is asked about', { skip }, () => {
  const annotated = { metadata: { annotations: { 'fencing-proxy.io/scope': '/a' } } }
  const labelled = { metadata: { labels: { 'fencing-proxy.io/inject': 'true' } } }
  const plain = { metadata: { annotations: { a: 'b' }, labels: { c: 'd' } } }
  const deployment = (own: object, template: object) => ({ ...own, spec: { template } })
  const cronJob = (own: object, template: object) => ({
    ...own,
    spec: { jobTemplate: { spec: { template } } },
  })

  for (const [where, load] of [
    ['chart', () => renderChart('1.36.2')],
    ['overlay', () => kubectl('kustomize', 'deploy/kustomize/overlays/cert-manager')],
  ] as const) {
    test(`the workloads that mention a fence, and no others, in the ${where}`, async () => {
      const webhook = ofKind(readObjects(await load()), 'ValidatingWebhookConfiguration')
      const conditions = at(webhook, 'webhooks.0.matchConditions') as Rule[]
      for (const kind of [deployment, cronJob]) {
        for (const [own, template, asked] of [
          [plain, plain, false],
          [{ metadata: {} }, {}, false],
          [annotated, plain, true],
          [plain, annotated, true],
          [labelled, {}, true],
          [plain, labelled, true],
        ] as const) {
          const object = { kind: 'Deployment', ...kind(own, template) }
          assert.equal(allHold(conditions, object), asked, JSON.stringify(object))
        }
      }
      const jobTemplate = { ...annotated, spec: { template: plain } }
      assert.ok(allHold(conditions, { kind: 'CronJob', ...plain, spec: { jobTemplate } }))
      const isSent = (kind: string, metadata: object) =>
        allHold(conditions, { kind, ...deployment({ metadata }, annotated) })
      const owned = { ownerReferences: [{ kind: 'Owner', name: 'web' }] }
      assert.ok(isSent('ReplicaSet', {}) && isSent('Deployment', owned))
      assert.ok(!isSent('ReplicaSet', owned) && !isSent('Job', owned))
      assert.ok(!isSent('Deployment', { deletionTimestamp: '2027-01-01T00:00:00Z' }))
    })
  }

  test('every workload, where the API server cannot look at annotations', async () => {
    const webhook = ofKind(
      readObjects(await renderChart('1.27.0')),
      'ValidatingWebhookConfiguration',
    )
    const keys = Object.keys(at(webhook, 'webhooks.0') as object)
    const filters = keys.filter((key) => /Conditions|objectSelector/.test(key))
    assert.deepEqual(filters, [])
    assert.equal(at(webhook, 'webhooks.0.failurePolicy'), 'Ignore')
  })
})

describe('the API server refuses by itself', { skip }, () => {
  test('a Pod that asks for a fence and has none', async () => {
    const { isRefused } = await rulesOf()
    assert.ok(isRefused(podOf()))
  })

  test('but no injected Pod, native or not, redirected or not', async () => {
    const { isRefused } = await rulesOf()
    for (const kubernetesMinor of [20, 36]) {
      for (const steering of ['named-port', 'redirect', 'none']) {
        const { pod } = inject(podOf({ annotations: { steering } }), { kubernetesMinor })
        assert.ok(!isRefused(pod), steering)
      }
    }
  })

  test('but no Pod that asks for nothing, and no static Pod', async () => {
    const { isRefused } = await rulesOf()
    assert.ok(!isRefused(podWith()))
    assert.ok(!isRefused(podWith(prefixed({ ...ENOUGH, inject: 'false' }))))
    assert.ok(!isRefused(podWith(prefixed({ scope: '/a' }))), 'the injector ignores it, too')
    const mirrored = { ...prefixed(ENOUGH), 'kubernetes.io/config.mirror': 'x' }
    assert.ok(!isRefused(podWith(mirrored)))
    const labelled = { 'kubernetes.io/config.mirror': 'x' }
    assert.ok(!isRefused(podWith(labelled, { [key]: 'true' })))
  })

  test('a Pod whose container only has the sidecar’s name', async () => {
    const { isRefused } = await rulesOf()
    const annotations = prefixed(ENOUGH)
    const args = ['serve', '--upstream', 'http://127.0.0.1:8080']
    const pod = (spec: object) => ({ metadata: { annotations }, spec })
    const app = { name: 'app' }
    assert.ok(
      !isRefused(pod({ containers: [app, { name: 'fencing-proxy', args }] })),
      'as it should be',
    )
    assert.ok(isRefused(pod({ containers: [app, { name: 'fencing-proxy' }] })))
    assert.ok(isRefused(pod({ containers: [{ name: 'fencing-proxy', args, command: ['sleep'] }] })))
    assert.ok(
      isRefused(pod({ containers: [app], initContainers: [{ name: 'fencing-proxy', args }] })),
      'an init container that ends is not a sidecar',
    )
  })
})
