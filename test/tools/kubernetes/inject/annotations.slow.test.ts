import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { describe, test } from 'node:test'
import { loadConfig } from '../../../../src/config/config.ts'
import { decide } from '../../../../src/tools/kubernetes/inject/patch.ts'
import { KEYS } from '../../../../src/tools/kubernetes/inject/settings.ts'
import {
  ENOUGH,
  INJECTOR,
  APP,
  containerOf,
  denial,
  inject,
  podOf,
  prefixed,
  realPod,
  without,
  type Annotations,
} from '../../../support/kubernetes/samples.ts'

/** A Pod with these annotations only, without the usual ones. */
function only(annotations: Annotations) {
  return podOf({ metadata: { annotations: prefixed(annotations) } })
}

describe('who asks for a fence', () => {
  test('a Pod without annotations passes unchanged', () => {
    for (const pod of [realPod('pod-first'), realPod('pod-dryrun-first')]) {
      if (pod.metadata) delete pod.metadata.annotations
      assert.deepEqual(decide(pod, INJECTOR), { kind: 'ignored', warning: undefined })
    }
    const bare = podOf({ metadata: { annotations: null } })
    assert.equal(decide(bare, INJECTOR).kind, 'ignored')
    delete bare.metadata
    assert.equal(decide(bare, INJECTOR).kind, 'ignored')
  })

  test('a Pod with inject: "false" passes unchanged, whatever else it asks for', () => {
    assert.equal(
      decide(podOf({ annotations: { inject: 'false', scope: 'x' } }), INJECTOR).kind,
      'ignored',
    )
  })

  test('a status that somebody wrote does not ask for a fence', () => {
    assert.equal(decide(realPod('pod-reinvoked'), INJECTOR).kind, 'ignored')
  })

  test('a label that asks without the annotation is refused', () => {
    const labels = { 'fencing-proxy.io/inject': 'true' }
    assert.match(denial(podOf({ metadata: { annotations: null, labels } })), /add the annotation/)
    inject(podOf({ metadata: { labels } }))
    const off = podOf({ metadata: { labels }, annotations: {} })
    const annotations = prefixed({ ...ENOUGH, inject: 'false' })
    assert.equal(decide({ ...off, metadata: { labels, annotations } }, INJECTOR).kind, 'ignored')
  })

  test('a misspelt inject is refused, not overlooked', () => {
    const reason = denial(only({ ...without('inject'), injct: 'true' }))
    assert.match(reason, /fencing-proxy\.io\/injct: unknown key \(did you mean inject\?\)/)
  })

  for (const value of ['', 'true,b=c', 'maybe', '2']) {
    test(`inject: ${JSON.stringify(value)} is refused with what is valid`, () => {
      const reason = denial(podOf({ annotations: { inject: value } }))
      assert.ok(
        reason.includes(
          `fencing-proxy.io/inject: ${JSON.stringify(value)}: valid: "true", "false"`,
        ),
        reason,
      )
    })
  }

  test('with another prefix, annotations with the default one mean nothing', () => {
    const injector = { prefix: 'fence.example.org' }
    assert.equal(decide(podOf(), { ...INJECTOR, ...injector }).kind, 'ignored')
    const annotations = Object.fromEntries(
      Object.entries(ENOUGH).map(([k, v]) => [`fence.example.org/${k}`, v]),
    )
    const { pod } = inject(podOf({ metadata: { annotations } }), injector)
    assert.equal(pod.metadata?.labels?.['fence.example.org/fenced'], 'true')
  })
})

describe('a wrong value is refused, and the message names the key, the value and what is valid', () => {
  const cases: [key: string, value: string, valid: RegExp][] = [
    ['app-port', 'HTTP', /the name or the number of a port/],
    ['app-port', '0', /the name or the number of a port/],
    ['app-port', 'a-name-of-16-char', /the name or the number of a port/],
    ['app-socket', 'run/api.sock', /the path of a Unix socket in a folder of its own/],
    ['app-socket', '/api.sock', /such as \/run\/app\/api\.sock/],
    ['app-socket', 'unix:/run/app/api.sock', /the path of a Unix socket/],
    ['app-socket', '/run/../api.sock', /the path of a Unix socket/],
    ['app-socket', '/run/app/', /the path of a Unix socket/],
    ['app-address', '10.0.0.1', /"loopback", "pod"/],
    ['client-keys', 'a,B', /names of Secrets/],
    ['buffer', 'large', /a size such as 64MB/],
    ['accept-routes', 'true', /the id from the refusal/],
    ['token-max', 'many', /a token/],
    ['cors-origins', '*', /origins/],
    ['container', 'My App', /the name of a container/],
    ['steering', 'iptables', /"named-port", "redirect", "none"/],
    ['proxy-port', '80', /a number from 1024 to 65535/],
    ['proxy-port', '65536', /a number from 1024 to 65535/],
    ['proxy-port', '15080.5', /a number from 1024 to 65535/],
    ['admin-port', 'admin', /a number from 1024 to 65535/],
    ['admin-port', '15080', /a port other than proxy-port/],
    ['store', 'redis', /"sqlite", "postgres", "etcd"/],
    ['store-name', 'jobs_api', /a name such as jobs-api/],
    ['store-name', 'pg-jobs', /a name such as jobs-api/],
    ['store-name', 'x'.repeat(41), /at most 40 characters/],
    ['store-secret', 'DB', /the name of a Secret/],
    [
      'store-ca',
      'file/ca',
      /the name of a Secret with ca\.crt, or configmap\/ and that of a ConfigMap/,
    ],
    ['settle', '30', /a duration such as 60s/],
    ['leases', 'some', /"true", "false"/],
    ['store-volume', 'Data', /the name of a volume/],
    ['store-claim', '_', /the name of a PersistentVolumeClaim/],
    ['allow-ephemeral-store', 'maybe', /"true"/],
    ['config', '', /the name of a ConfigMap/],
    ['scope', 'jobs/{job}', /path patterns such as .*a path must begin with \//],
    ['scope', '/jobs/*', /has a \*, which has no name/],
    ['scope', '', /path patterns/],
    ['scope', ',', /path patterns/],
    ['native-sidecar', 'maybe', /"auto", "true", "false"/],
    ['cpu-request', '100 m', /a quantity above 0, such as 100m/],
    ['cpu-request', '2', /at most cpu-limit, which is 1/],
    ['cpu-limit', '-1', /a quantity above 0/],
    ['memory-request', '64MB', /a quantity above 0, such as 64Mi/],
    ['memory-request', '1Gi', /at most memory-limit, which is 512Mi/],
    ['memory-limit', '0', /a quantity above 0/],
    ['image', 'not an image', /an image reference/],
    ['log-level', 'verbose', /"trace", "debug", "info"/],
    ['shutdown-grace-seconds', '0', /a number from 1 to 3600/],
    ['shutdown-grace-seconds', '1.5s', /a number from 1 to 3600/],
  ]
  for (const [key, value, valid] of cases) {
    test(`${key}: ${JSON.stringify(value)}`, () => {
      const reason = denial(podOf({ annotations: { [key]: value } }))
      const canHoldSecret = ['client-keys', 'store-secret', 'store-ca', 'config'].includes(key)
      const next = canHoldSecret ? 'valid' : JSON.stringify(value)
      assert.ok(reason.includes(`fencing-proxy.io/${key}: ${next}: `), reason)
      assert.match(reason, valid)
    })
  }

  test('an unknown key is refused, and the message lists the valid keys', () => {
    const reason = denial(podOf({ annotations: { 'store-volumes': 'data' } }))
    assert.match(
      reason,
      /store-volumes: unknown key \(did you mean store-volume\?\); valid: inject, app-port/,
    )
  })

  test('the reference lists every key, and no others', () => {
    const table = readFileSync('docs/reference/annotations.md', 'utf8')
    const named = [...table.matchAll(/^\| (`[^|]+`) \|/gm)].flatMap(([, keys = '']) =>
      [...keys.matchAll(/`([a-z-]+)`/g)].map(([, key]) => key),
    )
    assert.deepEqual(named.sort(), [...KEYS].sort())
  })

  test('all errors are reported at once', () => {
    const reason = denial(podOf({ annotations: { 'proxy-port': '1', 'log-level': 'x', oops: '' } }))
    for (const key of ['proxy-port', 'log-level', 'oops']) assert.ok(reason.includes(`/${key}: `))
  })

  test('a very long value is cut in the message', () => {
    assert.ok(denial(podOf({ annotations: { steering: 'x'.repeat(5_000) } })).length < 300)
  })
})

const SHARED: Annotations = {
  ...ENOUGH,
  store: 'etcd',
  'store-name': 'jobs-api',
  'store-secret': 'db',
  settle: '30s',
}

describe('annotations that contradict each other are refused', () => {
  const cases: [Annotations, RegExp][] = [
    [{ ...ENOUGH, 'store-claim': 'marks' }, /store-claim: "marks": store-volume is set too/],
    [{ ...ENOUGH, config: 'fence' }, /scope: "\/jobs\/{job}\/\*\*": config is set too/],
    [
      { ...ENOUGH, 'app-socket': '/run/a/b', steering: 'redirect' },
      /steering: "redirect": app-socket is set too.*; remove this/,
    ],
    [
      { ...ENOUGH, 'app-socket': '/run/a/b', 'proxy-port': '15080' },
      /proxy-port: "15080": app-socket is set too/,
    ],
    [without('scope'), /scope: nothing says what to fence/],
    [
      { ...ENOUGH, 'store-name': 'a' },
      /store-name: "a": store is "sqlite", which has no use for it/,
    ],
    [SHARED, /store-volume: "data": store is "etcd", which has no use for it; remove this/],
    [{ ...without('store-volume'), store: 'etcd' }, /store-name: .* jobs-api; .*store-secret: /],
  ]
  for (const [annotations, reason] of cases) {
    test(reason.source, () => assert.match(denial(only(annotations)), reason))
  }
})

/** The configuration that the proxy reads from the sidecar's arguments and environment. */
function configOf(annotations: Annotations) {
  const { pod } = inject(only(annotations))
  const { args = [], env = [] } = containerOf(pod, 'fencing-proxy')
  const values = (flag: string) => (args ?? []).filter((_, i) => args?.[i - 1] === flag)
  const loaded = loadConfig({
    // The kubelet fills in the only value that comes from elsewhere, the address of the Pod.
    env: Object.fromEntries((env ?? []).map(({ name, value }) => [name, value ?? 'fd00::7'])),
    flags: {
      upstream: values('--upstream')[0],
      listen: values('--listen')[0],
      admin: values('--admin')[0],
      data: values('--data')[0],
      scope: values('--scope').map((pattern) => pattern.replaceAll('$$', '$')),
    },
  })
  assert.ok(loaded.ok, JSON.stringify(loaded))
  return { config: loaded.config, args, pod }
}

describe('the sidecar gets what the annotations ask for', () => {
  test('defaults', () => {
    const { config, args } = configOf(ENOUGH)
    assert.equal(args?.[0], 'serve')
    assert.deepEqual(config.listen, { host: '::', port: 15080 })
    assert.deepEqual(config.admin, { host: '::', port: 15081 })
    assert.equal(config.upstream.url, 'http://127.0.0.1:8080')
    assert.deepEqual(config.store, {
      type: 'sqlite',
      path: '/var/lib/fencing-proxy/fence.db',
      create: false,
    })
    assert.deepEqual(
      config.routes.map(({ path }) => path),
      ['/jobs/{job}/**'],
    )
    assert.equal(config.shutdownTimeoutMs, 25_000)
    assert.equal(config.log.level, 'info')
  })

  test('ports, scopes, log level and shutdown', () => {
    const { config } = configOf({
      ...ENOUGH,
      'proxy-port': '2000',
      'admin-port': '2001',
      scope: '/jobs/{job}/**, /files/**,/$(HOME)/{x}',
      'log-level': 'debug',
      'shutdown-grace-seconds': '7',
    })
    assert.deepEqual(config.listen, { host: '::', port: 2000 })
    assert.equal(config.admin.port, 2001)
    assert.deepEqual(
      config.routes.map(({ path }) => path),
      ['/jobs/{job}/**', '/files/**', '/$(HOME)/{x}'],
    )
    assert.equal(config.log.level, 'debug')
    assert.equal(config.shutdownTimeoutMs, 7_000)
  })

  test('a shared store, settle and leases', () => {
    const shared = without('store-volume', { ...SHARED, leases: 'true' })
    const etcd = configOf(shared).config
    const common = { create: false, secret: '/run/store', sessionTtlMs: 5_000 }
    assert.deepEqual(etcd.store, { type: 'etcd', prefix: '/fencing/jobs-api/', ...common })
    assert.deepEqual(etcd.advertise, { host: 'fd00::7', port: 0 })
    assert.equal(etcd.fence.settleMs, 30_000)
    assert.ok(etcd.leases)
    const postgres = configOf({ ...shared, store: 'postgres' }).config
    assert.deepEqual(postgres.store, { type: 'postgres', schema: 'jobs_api', ...common })
    const sqlite = configOf({ ...ENOUGH, leases: 'true', settle: '1m' }).config
    assert.equal(sqlite.fence.settleMs, 60_000)
    assert.ok(sqlite.leases)
  })

  test('no-settle-after sets fence.noSettleAfter', () => {
    for (const text of ['202, 503', '[202, 503]']) {
      const { config } = configOf({ ...ENOUGH, 'no-settle-after': text })
      assert.deepEqual(config.fence.noSettleAfter, [202, 503])
    }
    assert.match(
      denial(podOf({ annotations: { ...ENOUGH, 'no-settle-after': '5xx' } })),
      /no-settle-after: "5xx"/,
    )
  })

  test('a shared store needs no settle', () => {
    const { config } = configOf(without('settle', without('store-volume', SHARED)))
    assert.equal(config.fence.isSettleConfigured, false)
  })

  test('a pattern with $(NAME) reaches the sidecar unexpanded', () => {
    const { args } = configOf({ ...ENOUGH, scope: '/$(HOME)/{x}' })
    assert.ok(args?.includes('/$$(HOME)/{x}'))
  })

  test('config mounts the ConfigMap, instead of setting scopes', () => {
    const { pod } = inject(only({ ...without('scope'), config: 'fence' }))
    const sidecar = containerOf(pod, 'fencing-proxy')
    assert.deepEqual(sidecar.args?.slice(-2), ['--config', '/etc/fencing-proxy/config.yaml'])
    assert.equal(sidecar.args.includes('--scope'), false)
    assert.ok(sidecar.args.includes('--data'))
    const mount = sidecar.volumeMounts?.find(({ mountPath }) => mountPath === '/etc/fencing-proxy')
    assert.equal(mount?.readOnly, true)
    const volume = pod.spec.volumes?.find(({ name }) => name === mount.name)
    assert.deepEqual(volume?.configMap, { name: 'fence' })
  })

  test('requests, limits and image', () => {
    const { pod } = inject(
      podOf({
        annotations: {
          'cpu-request': '10m',
          'cpu-limit': '0.25',
          'memory-request': '32Mi',
          'memory-limit': '1e8',
          image: 'registry.example.org:5000/fence@sha256:00',
        },
      }),
    )
    const { resources, image } = containerOf(pod, 'fencing-proxy')
    assert.deepEqual(resources, {
      requests: { cpu: '10m', memory: '32Mi' },
      limits: { cpu: '0.25', memory: '1e8' },
    })
    assert.equal(image, 'registry.example.org:5000/fence@sha256:00')
  })

  test('container chooses between two containers with ports', () => {
    const second = { name: 'second', image: 'x', ports: [{ name: 'web', containerPort: 9090 }] }
    const annotations = { container: 'second' }
    const { pod } = inject(podOf({ annotations, containers: [APP, second] }))
    assert.equal(containerOf(pod, 'second').ports?.[0]?.name, 'web-app')
    assert.equal(containerOf(pod, 'app').ports?.[0]?.name, 'http')
  })
})

test('other spellings of a value give the same Pod', () => {
  const specOf = (key: string, value: string) =>
    inject(podOf({ annotations: { [key]: value } })).pod.spec
  for (const [key, usual, ...others] of [
    ['inject', 'true', 'True', ' TRUE ', 'yes', '1'],
    ['leases', 'true', 'on'],
    ['native-sidecar', 'false', 'No'],
    ['steering', 'none', 'None\n'],
    ['shutdown-grace-seconds', '10', '10s'],
    ['scope', '/a/{a},/b/{b}', '/a/{a}\n/b/{b}\n', '/a/{a}, /b/{b},'],
  ] as const) {
    for (const other of others) assert.deepEqual(specOf(key, other), specOf(key, usual), other)
  }
})

test('the sidecar reads each spelling of settle', () => {
  for (const [settle, ms] of Object.entries({
    '90s': 90_000,
    '1m30s': 90_000,
    '1.5m': 90_000,
    0: 0,
  })) {
    const { env } = containerOf(inject(podOf({ annotations: { settle } })).pod, 'fencing-proxy')
    const value = env?.find(({ name }) => name === 'FENCING_PROXY_FENCE_SETTLE')?.value ?? ''
    const loaded = loadConfig({
      env: { FENCING_PROXY_FENCE_SETTLE: value },
      flags: { upstream: 'http://app', scope: ['/{a}'] },
    })
    assert.ok(loaded.ok, settle)
    assert.equal(loaded.config.fence.settleMs, ms)
  }
})

test('token-max and cors-origins become settings of the sidecar', () => {
  const annotations = {
    'token-max': '0.99',
    'cors-origins': 'https://a.example\nhttps://b.example',
  }
  const variables = containerOf(inject(podOf({ annotations })).pod, 'fencing-proxy').env ?? []
  const env = Object.fromEntries(variables.map(({ name, value }) => [name, value ?? '']))
  const loaded = loadConfig({ env, flags: { upstream: 'http://app', scope: ['/{a}'] } })
  assert.ok(loaded.ok)
  assert.deepEqual(loaded.config.cors?.origins, ['https://a.example', 'https://b.example'])
  assert.equal(env.FENCING_PROXY_TOKEN_MAX, '0.99')
})

test('accept-routes reaches the sidecar, and without it the sidecar has no variable that 2.0.0 refuses', () => {
  const envWith = (annotations: Record<string, string>) => {
    const variables = containerOf(inject(podOf({ annotations })).pod, 'fencing-proxy').env ?? []
    return Object.fromEntries(variables.map(({ name, value }) => [name, value ?? '']))
  }
  const env = envWith({ 'accept-routes': 'r1a2b3c4d' })
  const loaded = loadConfig({ env, flags: { upstream: 'http://app', scope: ['/{a}'] } })
  assert.equal(loaded.ok && loaded.config.acceptRoutes, 'r1a2b3c4d')
  assert.deepEqual(env, { ...envWith({}), FENCING_PROXY_ACCEPT_ROUTES: 'r1a2b3c4d' })
  assert.ok(!('FENCING_PROXY_ACCEPT_ROUTES' in envWith({})))
})

test('client-keys mounts whole Secrets, which the kubelet updates, in the sidecar only', () => {
  const keys = { 'client-keys': 'billing, reports' }
  assert.match(denial(podOf({ annotations: keys })), /keys alone restrict nobody/)
  const { pod } = inject(only({ ...without('scope'), config: 'fence', ...keys }))
  const volume = pod.spec.volumes?.at(-1)
  assert.deepEqual(volume?.projected?.sources, [
    { secret: { name: 'billing' } },
    { secret: { name: 'reports' } },
  ])
  assert.deepEqual(containerOf(pod, 'fencing-proxy').volumeMounts?.at(-1), {
    name: volume.name,
    mountPath: '/run/client-keys',
    readOnly: true,
  })
  assert.equal(containerOf(pod, 'app').volumeMounts, undefined)
  assert.deepEqual(inject(pod).patch, [])
})
