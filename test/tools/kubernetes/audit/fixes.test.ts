import assert from 'node:assert/strict'
import { describe, test } from 'node:test'
import { parseAllDocuments } from 'yaml'
import { runInject, runInjectCheck } from '../../../support/kubernetes/texts.ts'

const FLAGS = { image: 'fencing-proxy:1' }
const LABELS = { 'app.kubernetes.io/name': 'shop', 'app.kubernetes.io/instance': 'eu' }

type Json = Record<string, unknown>

interface Parts {
  readonly name?: string
  readonly labels?: Json
  readonly fence?: Json | undefined
  readonly ports?: readonly Json[]
}

const PORTS = [
  { name: 'http', containerPort: 8080 },
  { name: 'metrics', containerPort: 9100 },
]

/** A Deployment as public charts write it, with the annotations for a fence. */
function app({ name = 'shop', labels = LABELS, fence = {}, ports = PORTS }: Parts = {}): Json {
  const annotations = {
    inject: 'true',
    scope: '/jobs/{job}',
    'store-claim': 'marks',
    'app-port': 'http',
    ...fence,
  }
  const prefixed = Object.entries(annotations).map(([key, value]) => [
    `fencing-proxy.io/${key}`,
    value,
  ])
  return {
    apiVersion: 'apps/v1',
    kind: 'Deployment',
    metadata: { name },
    spec: {
      strategy: { type: 'Recreate' },
      template: {
        metadata: { labels, annotations: Object.fromEntries(prefixed) as Json },
        spec: { securityContext: { fsGroup: 1 }, containers: [{ name: 'app', image: 'a', ports }] },
      },
    },
  }
}

/** The same without a fence. */
function plain(parts: Parts = {}): Json {
  return app({ name: 'plain', ...parts, fence: { inject: 'false' } })
}

function policy(ports: Json[] | undefined, spec: Json = {}, more: Json = {}): Json {
  return {
    apiVersion: 'networking.k8s.io/v1',
    kind: 'NetworkPolicy',
    metadata: { name: 'shop', ...more },
    spec: { podSelector: { matchLabels: LABELS }, ingress: [{ ports }], ...spec },
  }
}

function service(...ports: Json[]): Json {
  return {
    apiVersion: 'v1',
    kind: 'Service',
    metadata: { name: 'shop' },
    spec: { selector: LABELS, ports },
  }
}

const textOf = (objects: readonly Json[]) =>
  objects.map((object) => JSON.stringify(object)).join('\n---\n')

/** What `inject -f` makes of the last object, and what it says of it. */
function fix(objects: readonly Json[], kubernetesVersion = '1.32') {
  const text = textOf(objects)
  const { code, output, messages } = runInject(text, { ...FLAGS, kubernetesVersion })
  assert.equal(code, 0, messages.join())
  const last = parseAllDocuments(output).at(-1)?.toJS() as { kind: string; spec: Json }
  const told = messages.filter((line) => line.startsWith(last.kind))
  const found = runInjectCheck(output, { ...FLAGS, kubernetesVersion }).output
  return { spec: last.spec, told, found }
}

/** Why `inject` writes nothing. */
function refusal(objects: readonly Json[]): string {
  const { code, output, messages } = runInject(textOf(objects), FLAGS)
  assert.deepEqual({ code, output }, { code: 1, output: '' })
  return messages.join('\n')
}

const portsOf = (spec: Json) => (spec.ingress as { ports?: Json[] }[]).map(({ ports }) => ports)

const FENCE = { protocol: 'TCP', port: 15080 }

const steered = () => app({ fence: { steering: 'named-port' } })

describe('inject fixes a NetworkPolicy that allows only the port of the app', () => {
  test('by number: clients connect to the port of the sidecar, and the other is closed', () => {
    // Some charts list a port twice.
    const ports = [{ port: 8080 }, { port: 8080 }, { port: 9100 }]
    const { spec, told, found } = fix([steered(), policy(ports)])
    assert.deepEqual(portsOf(spec), [[FENCE, { port: 9100 }]])
    assert.deepEqual(told, [
      'NetworkPolicy shop: now allows port 15080 instead of 8080, where clients of Deployment shop connect',
    ])
    assert.equal(found, '')
  })

  test('in each of its rules, and only once', () => {
    const extra = {
      from: [{ podSelector: { matchLabels: { app: 'web' } } }],
      ports: [{ port: 8080 }],
    }
    const ingress = [{ from: [{ podSelector: {} }], ports: [{ port: 8080 }] }, extra]
    const once = fix([steered(), policy([], { ingress })])
    assert.deepEqual(portsOf(once.spec), [[FENCE], [FENCE]])
    const twice = fix([steered(), policy([], once.spec)])
    assert.deepEqual(twice, { ...once, told: [] })
  })

  test('by name, which some network plugins do not find in a native sidecar', () => {
    const named = policy([{ port: 'http' }])
    assert.deepEqual(fix([steered(), named], '1.32').told, [])
    assert.deepEqual(portsOf(fix([steered(), named], '1.33').spec), [[{ port: 'http' }, FENCE]])
  })

  test('but the port stays open for Pods without a fence', () => {
    const { spec, told } = fix([steered(), plain(), policy([{ port: 8080 }])])
    assert.deepEqual(portsOf(spec), [[{ port: 8080 }, FENCE]])
    assert.match(
      told.join(),
      /now allows port 15080, .*; port 8080 stays open for Pods without a fence \(Deployment plain\)$/,
    )
    const all = fix([steered(), policy([{ port: 8080 }], { podSelector: {} })])
    assert.deepEqual(portsOf(all.spec), [[{ port: 8080 }, FENCE]])
    assert.match(all.told.join(), /the policy is for every Pod of the namespace$/)
  })

  test('in a range of ports, which stays as it is', () => {
    const range = { port: 8000, endPort: 9000 }
    const { spec, told } = fix([steered(), policy([range])])
    assert.deepEqual(portsOf(spec), [[range, FENCE]])
    assert.match(told.join(), /the range still allows port 8080/)
    assert.deepEqual(fix([steered(), policy([{ port: 1, endPort: 65535 }])]).told, [])
  })

  test('in Lists', () => {
    const list = { apiVersion: 'v1', kind: 'List', items: [steered(), policy([{ port: 8080 }])] }
    const { output } = runInject(JSON.stringify(list), FLAGS)
    const { items } = parseAllDocuments(output)[0]?.toJS() as { items: { spec: Json }[] }
    assert.deepEqual(portsOf(items[1]?.spec ?? {}), [[FENCE]])
  })

  test('and leaves all others alone', () => {
    const port = { port: 8080 }
    const others = [
      policy([port], { podSelector: { matchLabels: { app: 'other' } } }),
      policy([port], {
        podSelector: {
          matchExpressions: [
            { key: 'app.kubernetes.io/name', operator: 'NotIn', values: ['shop'] },
          ],
        },
      }),
      policy([port], { policyTypes: ['Egress'] }),
      policy([]),
      policy([{ port: 9100 }]),
      policy([{ port: 8080, protocol: 'UDP' }]),
      policy([port], { ingress: [] }),
      policy([port], { ingress: [{ ports: [port] }, {}] }),
    ]
    for (const one of others) {
      const { spec, told } = fix([steered(), one])
      assert.deepEqual({ spec, told }, { spec: one.spec, told: [] })
    }
    const elsewhere = policy([port], {}, { namespace: 'other' })
    const { spec, told } = fix([
      { ...steered(), metadata: { name: 'shop', namespace: 'eu' } },
      elsewhere,
    ])
    assert.deepEqual({ spec, told }, { spec: elsewhere.spec, told: [] })
    const calico = {
      ...policy([port]),
      apiVersion: 'crd.projectcalico.org/v1',
      spec: { selector: 'all()', ingress: 'x' },
    }
    assert.deepEqual(fix([steered(), calico]).spec, calico.spec)
  })

  test('but not where clients use the ports that they used before', () => {
    for (const fence of [{ steering: 'redirect' }, { 'app-socket': '/run/a/api.sock' }]) {
      const [rules, numeric] = [policy([{ port: 8080 }]), service({ port: 80, targetPort: 8080 })]
      for (const one of [rules, numeric]) {
        const { spec, told, found } = fix([app({ fence }), one])
        assert.deepEqual({ spec, told, found }, { spec: one.spec, told: [], found: '' })
      }
    }
    const { told } = fix([app({ fence: { steering: 'none' } }), policy([{ port: 8080 }])])
    assert.deepEqual(told, [])
  })
})

test('inject fixes a NetworkPolicy that allows egress to the port of the app only', () => {
  const to = [{ podSelector: { matchLabels: LABELS } }]
  const clients = (...ports: Json[]) =>
    policy(undefined, { podSelector: {}, policyTypes: ['Egress'], egress: [{ to, ports }] })
  const { spec, told, found } = fix([steered(), policy([FENCE]), clients({ port: 8080 })])
  assert.deepEqual(spec.egress, [{ to, ports: [{ port: 8080 }, FENCE] }])
  assert.deepEqual(told, [
    'NetworkPolicy shop: now allows egress to port 15080, where they reach Deployment shop',
  ])
  assert.equal(found, '')
  for (const [fence, port] of [
    [{ steering: 'named-port' }, 5432],
    [{ 'port-variable': 'PORT' }, 8080],
  ] as const) {
    assert.deepEqual(fix([app({ fence }), clients({ port })]).told, [])
  }
})

describe('inject fixes a Service that bypasses the fence by number', () => {
  const close = policy([{ port: 15080 }])

  test('written or by default: it gets the name of the port', () => {
    const { spec, told, found } = fix([
      app(),
      close,
      service({ port: 80, targetPort: 8080 }, { port: 8080 }),
    ])
    assert.deepEqual(spec.ports, [
      { port: 80, targetPort: 'http' },
      { port: 8080, targetPort: 'http' },
    ])
    const line = 'Service shop: now has targetPort http: 8080 bypasses the fence of Deployment shop'
    assert.deepEqual(told, [line, line])
    assert.equal(found, '')
  })

  test('or nothing, if no name fits all Pods behind it', () => {
    const second = plain()
    const spec = second.spec as { template: { spec: { containers: Json[] } } }
    spec.template.spec.containers = [{ name: 'app', image: 'a' }]
    const numeric = service({ port: 80, targetPort: 8080 })
    const chosen = app({ fence: { steering: 'named-port' } })
    assert.match(refusal([app(), second, numeric]), /^Service shop: targetPort 8080 bypasses /)
    assert.match(
      refusal([chosen, second, numeric]),
      /^Service shop: targetPort 8080 bypasses .*; give the port one name in all of them/,
    )
    const job = structuredClone(second)
    Object.assign(spec.template.spec, { restartPolicy: 'Never' })
    assert.deepEqual(fix([app(), second, numeric]).spec.ports, [{ port: 80, targetPort: 'http' }])
    assert.ok(job)
  })

  test('and leaves other Services alone', () => {
    const metrics = service({ port: 9100 }, { port: 80, targetPort: 'http' })
    const { spec, told } = fix([app(), metrics])
    assert.deepEqual({ spec, told }, { spec: metrics.spec, told: [] })
  })
})

describe('inject names the port of the app, if a Service in the same file can use the name', () => {
  const nameless = ({ fence, ...parts }: Parts = {}) =>
    app({ ports: [{ containerPort: 8080 }], fence: { 'app-port': '8080', ...fence }, ...parts })
  const numeric = service({ port: 80, targetPort: 8080 })
  const NAMED = [{ port: 80, targetPort: 'http-8080' }]

  test('written by number or by default, and says so', () => {
    const close = policy([{ port: 8080 }])
    for (const [one, spec] of [
      [numeric, NAMED],
      [service({ port: 8080 }), [{ port: 8080, targetPort: 'http-8080' }]],
    ] as const) {
      const { output, messages, code } = runInject(textOf([nameless(), close, one]), FLAGS)
      assert.equal(code, 0, messages.join())
      const [deployment, rules, led] = parseAllDocuments(output).map(
        (document) => document.toJS() as { spec: Json },
      )
      assert.deepEqual(led?.spec.ports, spec)
      assert.deepEqual(portsOf(rules?.spec ?? {}), [[FENCE]])
      assert.match(
        JSON.stringify(deployment),
        /"ports":\[\{"containerPort":8080,"name":"http-8080-app"\}\].*"ports":\[\{"name":"http-8080","containerPort":15080/,
      )
      const [first, , second] = messages
      assert.equal(
        first,
        'Deployment shop: port 8080 had no name, and is called http-8080 now; Pods that already run get no traffic until they are replaced',
      )
      assert.equal(
        second,
        'Service shop: now has targetPort http-8080: 8080 bypasses the fence of Deployment shop',
      )
      assert.equal(runInjectCheck(output, FLAGS).output, '')
      assert.equal(runInject(output, FLAGS).output, output)
    }
  })

  test('in a List, and for several Services and workloads, all with a fence', () => {
    const fence = {
      'store-claim': undefined,
      store: 'etcd',
      'store-name': 'a',
      'store-secret': 'a',
    }
    const [stable, canary] = [nameless({ fence }), nameless({ name: 'canary', fence })]
    const items = [service({ port: 8080 }), stable, canary, numeric]
    const { messages, output } = runInject(
      JSON.stringify({ apiVersion: 'v1', kind: 'List', items }),
      FLAGS,
    )
    assert.equal(messages.filter((line) => /had no name/.test(line)).length, 2, messages.join())
    const list = parseAllDocuments(output)[0]?.toJS() as { items: { spec: Json }[] }
    assert.deepEqual(list.items[0]?.spec.ports, [{ port: 8080, targetPort: 'http-8080' }])
    assert.deepEqual(list.items[3]?.spec.ports, NAMED)
    // No name suits both here.
    assert.deepEqual(fix([stable, app({ name: 'canary', fence }), numeric]).spec.ports, [
      { port: 80, targetPort: 15080 },
    ])
  })

  test('and leaves the UDP port of the same number alone', () => {
    const udp = { port: 80, targetPort: 8080, protocol: 'UDP' }
    const both = service({ port: 80, targetPort: 8080 }, udp)
    assert.deepEqual(fix([nameless(), both]).spec.ports, [...NAMED, udp])
    assert.match(refusal([nameless(), service(udp)]), /port 8080 has no name/)
  })

  test('or refuses the workload as before: without such a Service, or if one cannot follow', () => {
    const reason =
      /^Deployment shop: port 8080 has no name by which clients could reach the fence; set port-variable [^\n]*$/
    const headless = { ...numeric, spec: { ...(numeric.spec as Json), clusterIP: 'None' } }
    const elsewhere = { ...numeric, metadata: { name: 'shop', namespace: 'other' } }
    for (const steering of [{}, { steering: 'named-port' }]) {
      const one = nameless({ fence: steering })
      for (const others of [
        [],
        [headless],
        [elsewhere],
        [service({ port: 80, targetPort: 9100 })],
      ]) {
        assert.match(refusal([one, ...others]), reason)
      }
      const unfenced = plain({ ports: [{ containerPort: 8080 }] })
      assert.match(
        refusal([one, unfenced, numeric]),
        /^Service shop: targetPort 8080 bypasses the fence of Deployment shop, and no other value suits all Pods behind it/,
      )
      const itself = service({ port: 8080 })
      Object.assign(itself.spec as Json, { clusterIP: 'None' })
      assert.match(
        refusal([one, numeric, itself]),
        /^Deployment shop: clients of the headless Service shop connect to port 8080 of the Pod itself/,
      )
    }
  })

  test('but never so that a Service of other Pods leads there', () => {
    const web = plain({ name: 'web', ports: [{ name: 'http', containerPort: 80 }] })
    const own = { ...LABELS, part: 'api' }
    const api = service({ port: 8080 })
    Object.assign(api.spec as Json, { selector: own })
    const shared = service({ port: 80, targetPort: 'http' })
    const { output } = runInject(textOf([nameless({ labels: own }), api, web, shared]), FLAGS)
    const [deployment] = output.split('---\n')
    assert.match(deployment ?? '', /name: http-8080\n/)
    assert.doesNotMatch(deployment ?? '', /name: http\n/)
  })
})

test('inject refuses a Pod whose fence a headless Service bypasses, unless it only observes', () => {
  const headless = (port: number) => {
    const object = service({ port, targetPort: 'http' })
    return { ...object, spec: { ...(object.spec as Json), clusterIP: 'None' } }
  }
  const passed = (...objects: Json[]) => {
    const { code, messages } = runInject(textOf(objects), FLAGS)
    assert.equal(code, 0, messages.join())
    return messages.filter((line) => /clients of the headless .* bypassing the fence$/.test(line))
  }
  const reason = refusal([app(), headless(8080)])
  assert.match(
    reason,
    /^Deployment shop: clients of the headless Service shop connect to port 8080 .*; add fencing-proxy.io\/port-variable: "PORT" if /,
  )
  for (const fence of [{ 'port-variable': 'PORT' }, { steering: 'redirect' }]) {
    assert.deepEqual(passed(app({ fence }), headless(8080)), [])
  }
  const chosen = app({ fence: { steering: 'named-port' } })
  assert.match(refusal([chosen, headless(8080)]), /bypassing the fence; replace steering with /)
  const observing = app({ fence: { steering: 'named-port', observe: 'true' } })
  assert.equal(passed(observing, headless(8080)).length, 1)
  // Replicas of the app find each other by this one.
  assert.deepEqual(passed(chosen, headless(7946)), [])
})

test('comments in documents that need no change survive', () => {
  const text = `${JSON.stringify(app())}
---
apiVersion: v1
kind: Service
metadata: { name: shop } # the shop
spec:
  selector: { 'app.kubernetes.io/name': shop }
  ports: [{ port: 80, targetPort: http }] # by name
`
  assert.match(runInject(text, FLAGS).output, /# the shop\n(.*\n)*.*# by name/)
})

test('a policy that names the port of a native sidecar blocks clients only with some network plugins', () => {
  const found = (port: string | number) =>
    runInjectCheck(textOf([app(), policy([{ port }])]), { ...FLAGS, kubernetesVersion: '1.33' })
      .output
  assert.match(found('http'), /may be blocked, depending on the network plugin.*port: 15080/)
  assert.match(found(8080), /get no response/)
})

test('a targetPort of 0 stands for the port of the Service', () => {
  const { spec } = fix([app(), service({ port: 8080, targetPort: 0, protocol: '' })])
  assert.deepEqual(spec.ports, [{ port: 8080, targetPort: 'http', protocol: '' }])
})
