import assert from 'node:assert/strict'
import { describe, test } from 'node:test'
import { parse, parseAllDocuments } from 'yaml'
import { injectManifests } from '../../support/kubernetes/texts.ts'
import {
  APP,
  ENOUGH,
  INJECTOR,
  podOf,
  prefixed,
  without,
} from '../../support/kubernetes/samples.ts'

type Json = Record<string, unknown>

const NAMED = { steering: 'named-port' }
const { metadata, spec } = podOf({ annotations: NAMED })
const TEMPLATE = { metadata: { labels: { app: 'web' }, annotations: metadata?.annotations }, spec }

function objectOf(kind: string, more: Json = {}): Json {
  const name = { name: 'web' }
  if (kind === 'Pod') return { kind, metadata: { ...metadata }, spec, ...more }
  if (kind === 'CronJob') {
    return {
      kind,
      metadata: name,
      spec: { jobTemplate: { spec: { template: TEMPLATE } } },
      ...more,
    }
  }
  return { kind, metadata: name, spec: { template: TEMPLATE }, ...more }
}

/** JSON is YAML. */
const textOf = (...objects: unknown[]) =>
  objects.map((object) => JSON.stringify(object)).join('\n---\n')

function injected(text: string) {
  const result = injectManifests(text, INJECTOR)
  assert.equal(result.kind, 'injected', JSON.stringify(result))
  // kubectl reads YAML 1.1, other tools read 1.2: the output must mean the same in both.
  const documents = parseAllDocuments(result.yaml).map((document) => document.toJS() as Json)
  const inOldReading = parseAllDocuments(result.yaml, { version: '1.1' }).map(
    (document) => document.toJS() as Json,
  )
  assert.deepEqual(inOldReading, documents)
  return { documents, yaml: result.yaml, warnings: result.warnings }
}

const countOf = (value: unknown) => JSON.stringify(value).split('"name":"fencing-proxy"').length - 1

describe('injection into manifests', () => {
  const kinds = [
    'Pod',
    'Deployment',
    'StatefulSet',
    'ReplicaSet',
    'ReplicationController',
    'Job',
    'CronJob',
    'Rollout',
    'DeploymentConfig',
  ]
  for (const kind of kinds) {
    test(`a ${kind} is injected once, and the result is left as it is`, () => {
      const { documents, yaml } = injected(textOf(objectOf(kind)))
      assert.equal(countOf(documents), 1)
      assert.equal(injected(yaml).yaml, yaml)
    })
  }

  test('a DaemonSet is injected if its Pods share a store', () => {
    const store = { store: 'etcd', 'store-name': 'web', 'store-secret': 'etcd' }
    const annotations = prefixed({ ...without('store-volume'), ...NAMED, ...store })
    const daemon = objectOf('DaemonSet', {
      spec: { template: { metadata: { annotations }, spec } },
    })
    assert.equal(countOf(injected(textOf(daemon)).documents), 1)
  })

  test('other kinds, and Pods that ask for nothing, are left as they are', () => {
    const others = [
      { kind: 'Service', spec: { ports: [{ port: 80 }] } },
      { kind: 'ConfigMap', data: { 'x.yaml': 'kind: Pod\n' } },
      { kind: 'Deployment', spec: { template: { spec } } },
      { kind: 'Deployment', metadata: { name: 'a-patch' }, spec: { replicas: 3 } },
      { kind: 'FooList', spec: {} },
    ]
    assert.deepEqual(injected(textOf(...others)).documents, others)
  })

  test('the items of a List are injected, also if it is within a List', () => {
    const list = {
      kind: 'List',
      items: [objectOf('Pod'), { kind: 'PodList', items: [objectOf('Pod')] }],
    }
    assert.equal(countOf(injected(textOf(list)).documents), 2)
  })

  test('all documents of a file are written, in order', () => {
    const text = `# first
apiVersion: v1
kind: ConfigMap
metadata: {name: one}
data: {enabled: "yes", mode: "0644", time: "12:30:00", day: "2026-12-01", octal: "0o17"}
---
---
${textOf(objectOf('Deployment'))}
--- # last
kind: Service
metadata:
  name: three # stays
`
    const { documents, yaml } = injected(text)
    assert.deepEqual(
      documents.map(({ kind }) => kind),
      ['ConfigMap', 'Deployment', 'Service'],
    )
    assert.deepEqual(documents[0]?.data, {
      enabled: 'yes',
      mode: '0644',
      time: '12:30:00',
      day: '2026-12-01',
      octal: '0o17',
    })
    assert.match(yaml, /name: three # stays/)
  })

  test('unknown fields are kept, wherever they are', () => {
    const object = objectOf('Deployment', { status: { x: [1, { y: null }] }, 'x-top': true })
    const [after] = injected(textOf(object)).documents
    assert.deepEqual(after?.status, object.status)
    assert.equal(after?.['x-top'], true)
    const pod = objectOf('Pod', { spec: { ...spec, 'x-spec': { deep: ['x'] } } })
    assert.deepEqual((injected(textOf(pod)).documents[0]?.spec as Json)['x-spec'], { deep: ['x'] })
  })

  test('what charts get wrong and kubectl takes is taken: a key twice, an annotation without a value', () => {
    const secret =
      'kind: Secret\nmetadata: { name: web, annotations: { helm.sh/resource-policy: } }\n'
    const twice = textOf(objectOf('Pod')).replace('"image":', '"image":"example/old:1","image":')
    const [first, pod] = injected(`${secret}---\n${twice}`).documents
    assert.deepEqual(first, parse(secret))
    assert.match(JSON.stringify(pod), /"name":"app","image":"example\/app:1"/)
  })

  test('a claim template of a StatefulSet is a volume of its Pods', () => {
    const volumeClaimTemplates = [{ metadata: { name: 'marks' }, spec: {} }]
    const annotations = prefixed({ ...ENOUGH, ...NAMED, 'store-volume': 'marks' })
    const template = { ...TEMPLATE, metadata: { annotations } }
    const object = {
      kind: 'StatefulSet',
      metadata: { name: 'x' },
      spec: { template, volumeClaimTemplates },
    }
    const [after] = injected(textOf(object)).documents
    assert.match(JSON.stringify(after), /"volumeMounts":\[\{"name":"marks"/)
    const { spec: afterSpec } = (after?.spec as { template: { spec: Json } }).template
    assert.deepEqual(afterSpec.volumes, spec.volumes)
    const result = injectManifests(textOf({ ...object, spec: { template } }), INJECTOR)
    assert.equal(result.kind, 'refused')
  })
})

describe('messages', () => {
  test('one refused object is enough to write nothing, and every reason is given', () => {
    const refused = objectOf('Pod', {
      metadata: { name: 'a', annotations: prefixed(without('scope')) },
    })
    const another = objectOf('Pod', { spec: { ...spec, hostNetwork: true } })
    const result = injectManifests(textOf(objectOf('Deployment'), refused, another), INJECTOR)
    assert.ok(result.kind === 'refused')
    assert.equal(result.reasons.length, 2)
    assert.match(result.reasons[0] ?? '', /^Pod a: .*nothing says what to fence/)
    assert.match(result.reasons[1] ?? '', /^Pod web: the Pod has hostNetwork/)
  })

  test('warn of RollingUpdate', () => {
    const rolling = objectOf('Deployment')
    const quiet = objectOf('Deployment', {
      spec: { strategy: { type: 'Recreate' }, template: TEMPLATE },
    })
    const told = (object: Json) =>
      injected(textOf(object)).warnings.filter((one) => !/is fenced;/.test(one))
    assert.match(told(rolling).join(), /^Deployment web: RollingUpdate .*Recreate$/)
    assert.deepEqual(told(quiet), [])
  })

  test('refuse a StatefulSet with a sqlite store whose ordinals do not start at 0', () => {
    const startingAt = (start: number) =>
      textOf(objectOf('StatefulSet', { spec: { ordinals: { start }, template: TEMPLATE } }))
    injected(startingAt(0))
    const result = injectManifests(startingAt(1), INJECTOR)
    assert.notEqual(result.kind, 'injected')
    assert.match(JSON.stringify(result), /ordinals\.start is 1/)
  })

  test('refuse a Pod which an operator is going to make, since it would have no fence', () => {
    const objects = [
      { kind: 'Kibana', metadata: { name: 'web' }, spec: { podTemplate: TEMPLATE } },
      { kind: 'ApplicationSet', metadata: { name: 'apps' }, spec: { template: { spec: {} } } },
      { kind: 'ConfigMap', data: { 'web.json': JSON.stringify(TEMPLATE) } },
    ]
    const result = injectManifests(textOf(...objects), INJECTOR)
    assert.ok(result.kind === 'refused')
    assert.match(result.reasons.join('\n'), /^Kibana web: not fenced: .* webhook.*$/)
    assert.deepEqual(injected(textOf(...objects.slice(1))).documents, objects.slice(1))
  })

  test('text that is not YAML, or not an object, is unreadable, and nothing is written', () => {
    const value = { ...APP, ports: 'http' }
    const cases: [string, RegExp][] = [
      ['a: [', /./],
      ['just text', /not a Kubernetes object/],
      ['- kind: Pod', /not a Kubernetes object/],
      ['metadata: {}', /not a Kubernetes object: kind/],
      [
        textOf(objectOf('Pod', { spec: { containers: [value] } })),
        /: Pod web: spec\.containers\.0\.ports/,
      ],
      [textOf(objectOf('Pod')).replace('"true"', 'true'), /inject: must be a string \(quote it\)/],
      [textOf({ kind: 'List', items: [null] }), /not a Kubernetes object/],
    ]
    for (const [text, error] of cases) {
      const result = injectManifests(text, INJECTOR)
      assert.ok(result.kind === 'unreadable', text)
      assert.match(result.errors.join('\n'), error)
    }
  })
})

test('the output is block YAML, for people to read', () => {
  const { yaml } = injected(textOf(objectOf('Pod')))
  assert.match(yaml, /^kind: Pod\nmetadata:\n {2}name: web\n/)
  assert.equal((parse(yaml) as Json).kind, 'Pod')
})
