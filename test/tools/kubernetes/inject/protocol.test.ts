import assert from 'node:assert/strict'
import { describe, test } from 'node:test'
import {
  APP,
  containerOf,
  denial,
  inject,
  podOf,
  type Annotations,
} from '../../../support/kubernetes/samples.ts'

/** Which port is fenced, and what is refused because it does not speak HTTP/1 without TLS. */

const withPorts = (names: readonly string[], more: object = {}) => [
  { ...APP, ports: names.map((name, i) => ({ name, containerPort: 9000 + i })), ...more },
]
const fenced = (names: string[], annotations: Annotations = {}, more: object = {}) => {
  const { pod } = inject(podOf({ containers: withPorts(names, more), annotations }))
  return containerOf(pod, 'fencing-proxy').ports?.[0]?.name
}
const refusal = (names: string[], annotations: Annotations = {}, more: object = {}) =>
  denial(podOf({ containers: withPorts(names, more), annotations }))

describe('a port that speaks something else', () => {
  test('is refused by its name, which app-port overrides', () => {
    for (const name of [
      'https',
      'https-web',
      'api-https',
      'http2',
      'h2c',
      'grpc',
      'grpc-api',
      'tls',
      'tcp-api',
      'redis',
      'tcp-redis',
      'mysql',
      'postgresql',
      'mongodb',
      'amqp',
      'amqps',
      'ldap',
    ]) {
      assert.match(
        refusal([name]),
        /has the name of another protocol.*; set app-port: ".*" if it does serve plain HTTP\/1/,
        name,
      )
      assert.equal(fenced([name], { 'app-port': name }), name)
    }
  })

  test('is not suspected for an odd name', () => {
    for (const name of [
      'http',
      'web',
      'api',
      'metrics-http',
      'http-metrics',
      'jobs-api',
      'http-alt',
      'graphql',
      'metrics',
      'management',
      'client',
    ]) {
      assert.equal(fenced([name]), name)
    }
  })

  test('is refused by its probe, regardless of its name and of app-port', () => {
    const probes: [object, RegExp][] = [
      [{ readinessProbe: { httpGet: { port: 'http', scheme: 'HTTPS' } } }, /has an HTTPS probe/],
      [{ livenessProbe: { httpGet: { port: 9000, scheme: 'HTTPS' } } }, /has an HTTPS probe/],
      [
        { startupProbe: { grpc: { port: 9000 } } },
        /has a gRPC probe.*, or switch this port and its probe/,
      ],
    ]
    for (const [probe, reason] of probes) {
      for (const annotations of [{}, { 'app-port': 'http' }, { 'app-port': '9000' }]) {
        assert.match(refusal(['http'], annotations, probe), reason)
      }
      const grpc = { livenessProbe: { grpc: { port: 9000 } } }
      assert.equal(fenced(['web', 'http'], { 'app-port': 'http' }, grpc), 'http')
    }
  })

  test('is refused by its number, unless its name or a probe says HTTP', () => {
    const on = (containerPort: number, name: string, more = {}) =>
      podOf({ containers: [{ ...APP, ports: [{ name, containerPort }], ...more }] })
    for (const [port, name] of [
      [6379, 'keydb'],
      [8443, 'webhook'],
      [5432, 'db'],
    ] as const) {
      assert.match(denial(on(port, name)), /has the usual number of another protocol/)
      inject(on(port, 'http'))
      inject(on(port, name, { readinessProbe: { httpGet: { port: name } } }))
    }
  })

  test('is fenced if an HTTP probe shows that its name is misleading', () => {
    assert.equal(fenced(['tcp-api'], {}, { livenessProbe: { httpGet: { port: 9000 } } }), 'tcp-api')
  })
})

describe('among several ports', () => {
  test('those without a name count, too', () => {
    const reload = { name: 'reload', image: 'x', ports: [{ name: 'metrics', containerPort: 8080 }] }
    const app = { ...APP, ports: [{ containerPort: 9090 }] }
    const probed = { ...app, readinessProbe: { httpGet: { port: 9090 } } }
    assert.match(denial(podOf({ containers: [app, reload] })), /more than one port/)
    assert.match(
      denial(podOf({ containers: [probed, reload] })),
      /port 9090 has no name.*; set port-variable .*or name the port/,
    )
  })

  test('the only one is fenced that can be the API', () => {
    for (const names of [
      ['grpc', 'http'],
      ['http', 'metrics'],
      ['health', 'api', 'https'],
      ['http', 'http-metrics', 'http-health'],
      ['http-api', 'https-api'],
    ]) {
      assert.match(fenced(names) ?? '', /^(http|api|http-api)$/)
    }
  })

  test('none is fenced if there is a doubt, and the message says which are of another protocol', () => {
    for (const names of [
      ['http', 'admin'],
      ['https-admin', 'http-control'],
      ['cql', 'intra', 'jmx'],
      ['health', 'webhook'],
      ['http', 'management'],
      ['http-metrics', 'grpc', 'http-memberlist'],
      ['redis', 'metrics'],
      ['redis', 'http-metrics'],
      ['https', 'grpc'],
    ]) {
      assert.match(refusal(names), /more than one port could be the one to fence.*; set app-port/)
    }
    assert.match(
      refusal(['redis', 'metrics']),
      /redis 9000\/TCP of app \(the name of another protocol\), metrics 9001\/TCP of app;/,
    )
  })

  test('the warning names those that may lead to the same API', () => {
    const warningOf = (...names: string[]) =>
      inject(podOf({ containers: withPorts(names), annotations: { 'app-port': 'http' } })).warning
    assert.match(
      warningOf('http', 'https', 'http-admin', 'metrics'),
      /not fenced: https, http-admin; close it/,
    )
    assert.doesNotMatch(warningOf('http', 'http-metrics', 'redis'), /not fenced/)
  })
})
