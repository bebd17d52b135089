import assert from 'node:assert/strict'
import { test } from 'node:test'
import { at } from '../../support/kubernetes/objects.ts'
import { prefixed } from '../../support/kubernetes/samples.ts'
import type { Lifetime } from '../../support/lifetime.ts'
import type { Cluster } from './cluster.ts'
import { testWith } from './suite.ts'
import { eventually } from './waiting.ts'
import { deploy } from './workload.ts'

/** An API that exits after its first write. It stays after a SIGTERM, and says so three seconds later. */
const ONE_WRITE = `
let state = 'running'
process.on('SIGTERM', () => setTimeout(() => (state = 'stopping'), 3000))
http.createServer((request, response) => {
  response.end(state, () => request.method === 'PUT' && process.exit())
}).listen(process.env.PORT)`

/** An API that responds with its client's address. For the path /PORT, it calls that port on 127.0.0.1 itself. */
const SOURCE = `
http.createServer(({ url, socket }, response) => {
  const port = Number(url.slice(1))
  if (port > 0) http.get({ host: '127.0.0.1', port }, (inner) => inner.pipe(response))
  else response.end(socket.remoteAddress)
}).listen(process.env.PORT ?? 9000, '0.0.0.0')`

function podTemplate(annotations: Record<string, string>, program = ONE_WRITE) {
  const common = { inject: 'true', scope: '/jobs/{job}/**', 'allow-ephemeral-store': 'true' }
  const api = {
    name: 'api',
    image: 'jobs-api:1',
    command: ['node', '--eval', program],
    ports: [{ name: 'http', containerPort: 9000 }],
    readinessProbe: { httpGet: { port: 'http' }, periodSeconds: 1 },
  }
  return {
    metadata: {
      name: 'api',
      labels: { app: 'jobs-api' },
      annotations: prefixed({ ...common, ...annotations }),
    },
    spec: { containers: [api] },
  }
}

export function testInjector(cluster: () => Promise<Cluster>): void {
  const running =
    (...objects: object[]) =>
    async (t: Lifetime) =>
      deploy(t, await cluster(), objects)

  test('its Pod refuses a Pod that does not say how clients reach the fence', async () => {
    const { ask } = await cluster()
    const { status, body } = await ask(
      'POST',
      '/api/v1/namespaces/default/pods?dryRun=All',
      podTemplate({}),
    )
    assert.equal(status, 403, body.message)
    assert.match(body.message ?? '', /no annotation says how clients reach the fence/)
  })

  const { metadata, spec } = podTemplate({ 'port-variable': 'PORT' })
  const template = { metadata, spec: { ...spec, restartPolicy: 'Never' } }
  const job = {
    apiVersion: 'batch/v1',
    kind: 'Job',
    metadata: { name: 'once' },
    spec: { template },
  }
  testWith(running(job), 'a Job with a sidecar completes', async (workload) => {
    const pod = await workload.findPod(({ isReady }) => isReady, 'the Pod is ready')
    const { outcome } = await workload.podClient(pod, 9000).write({ job: 1, token: 1 })
    assert.equal(outcome, '200 accepted')
    assert.equal(await workload.exitCode(pod.sidecar), 0)
    await eventually(async () => {
      const [once] = await workload.cluster.list(
        `/apis/batch/v1/namespaces/${workload.namespace}/jobs`,
      )
      return at(once, 'status.succeeded') === 1
    }, 'the Job is complete')
  })

  for (const [annotations, targetPort, entryPort] of [
    [{ 'port-variable': 'PORT' }, 9000, 9000],
    [{ steering: 'named-port' }, 'http', 15080],
    [{ steering: 'redirect' }, 9000, 9000],
    [{ steering: 'none' }, 'fence-http', 15080],
    [{ steering: 'named-port', 'source-address': 'loopback' }, 'http', 15080],
  ] as const) {
    const objects = [
      { apiVersion: 'v1', kind: 'Pod', ...podTemplate(annotations, SOURCE) },
      {
        apiVersion: 'v1',
        kind: 'Service',
        metadata: { name: 'jobs-api' },
        spec: { selector: { app: 'jobs-api' }, ports: [{ port: 80, targetPort }] },
      },
    ]
    const name = `the source address that the app sees, with ${JSON.stringify(annotations)}`
    testWith(running(...objects), name, async (workload) => {
      const pod = await workload.findPod(({ isReady }) => isReady, 'the Pod is ready')
      await eventually(() => workload.isRouted(pod), 'the Service leads to the Pod')
      const client = await workload.client()
      const source = 'source-address' in annotations ? '127.0.0.1' : pod.ip
      assert.equal((await client.send({ path: `/${entryPort}` })).body, '127.0.0.1')
      const { outcome, body } = await client.writeOnceAvailable({ job: 1, token: 1 })
      assert.deepEqual([outcome, body], ['200 accepted', source])
      assert.equal((await client.send({})).body, source)
    })
  }

  // Servers before 1.33 get such a sidecar.
  const classic = {
    apiVersion: 'v1',
    kind: 'Pod',
    ...podTemplate({ 'port-variable': 'PORT', 'native-sidecar': 'false' }),
  }
  testWith(
    running(classic),
    'a sidecar that is not native serves as long as its app',
    async (workload) => {
      const pod = await workload.findPod(({ isReady }) => isReady, 'the Pod is ready')
      const client = workload.podClient(pod, 9000)
      await workload.deletePod(pod)
      await eventually(async () => {
        const { outcome, body } = await client.send({})
        assert.equal(outcome, '200')
        return body === 'stopping'
      }, 'the app has had its SIGTERM for a while')
      assert.equal((await client.write({ job: 1, token: 1 })).outcome, '200 accepted')
      assert.equal(await workload.exitCode(pod.sidecar), 0)
    },
  )
}
