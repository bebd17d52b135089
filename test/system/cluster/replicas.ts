import assert from 'node:assert/strict'
import { mkdirSync, readFileSync } from 'node:fs'
import path from 'node:path'
import type { TestContext } from 'node:test'
import { setTimeout as pause } from 'node:timers/promises'
import { at, readObjects } from '../../deploy/objects.ts'
import { until } from '../../support/harness.ts'
import { containerOf, parsePod, prefixed } from '../../kubernetes/inject/samples.ts'
import { startPostgres } from '../../store/postgres/server.ts'
import { NODE, type Cluster } from './installation.ts'
import { startKubelet, type Image, type Kubelet } from './kubelet.ts'
import { createPodNetwork, type PodNetwork } from './pod-network.ts'
import { followService, type Response, type Service } from './service.ts'

const NAMESPACE = 'jobs'
const DEPLOYMENT = `/apis/apps/v1/namespaces/${NAMESPACE}/deployments/jobs-api`

/**
 * Runs the three replicas of deploy/kubernetes/annotated-deployment.yaml. The API server, its
 * controllers, the injector, PostgreSQL and the sidecars are the real ones. A small kubelet runs the
 * Pods, the API is a small program, and the clients do what a kube-proxy does.
 */
export async function testReplicas(t: TestContext, cluster: Cluster): Promise<void> {
  const network = await createPodNetwork(t)
  const secret = await startDatabase(t, network)
  const jobs = path.join(cluster.folder, 'jobs')
  mkdirSync(jobs)
  await cluster.namespace(NAMESPACE)
  const images = { 'fencing-proxy:0.1.0': SIDECAR, 'jobs-api:latest': apiWithJobs(jobs) }
  const node = { api: cluster, name: NODE, namespace: NAMESPACE, folder: cluster.folder, images }
  const hosts = { 'jobs-db-rw': network.node }
  const kubelet = await startKubelet(t, { ...node, hosts }, network)
  const service = followService(t, cluster, NAMESPACE, 'jobs-api', network.outside)

  await cluster.apply(NAMESPACE, [secret, ...manifest()])
  await rolledOut(cluster, kubelet, 3)
  await until(() => service.endpoints().length === 3, 'the Service has three endpoints')

  await t.test('a late write is refused at a replica that neither owner has used', async () => {
    const [first, second, third] = service.endpoints()
    const responses = [
      await service.send({ job: 17, token: 41, to: first }),
      await service.send({ job: 17, token: 42, to: second }),
      await service.send({ job: 17, token: 41, to: third }),
    ]
    assert.deepEqual(responses.map(({ status, result }) => [status, result]), [[200, 'accepted'], [200, 'accepted'], [409, 'stale']]) // prettier-ignore
    assert.deepEqual(writesTo(jobs, 17), ['41 begins', '41 ends', '42 begins', '42 ends'])
  })

  await t.test('nobody reaches the API around its sidecar', async () => {
    for (const pod of await cluster.podsOf(NAMESPACE, 'jobs-api')) {
      const { env } = containerOf(parsePod(pod), 'api')
      const port = env?.find(({ name }) => name === 'PORT')?.value
      const { status } = await service.send({ job: 17, token: 41, to: `${String(at(pod, 'status.podIP'))}:${port}` }) // prettier-ignore
      assert.equal(status, 'ECONNREFUSED')
    }
  })

  const skip = cluster.minor < 33 && 'no server before 1.33 can have it'
  await t.test('a Job with a fence completes', { skip }, async () => {
    assert.deepEqual(await cluster.apply(NAMESPACE, [jobWithFence()]), [])
    const ready = () => [...kubelet.pods.values()].find(({ labels }) => labels['app'] === 'once')
    await until(() => ready()?.containers.has('api') === true, 'its Pod runs', 60_000)
    const to = `${ready()?.ip}:9000`
    const accepted = async () => (await service.send({ job: 1, token: 1, to })).status === 200
    await until(accepted, 'the API has its write', 60_000)
    const target = `/apis/batch/v1/namespaces/${NAMESPACE}/jobs/once`
    const isComplete = async () => {
      const { body } = await cluster.ask('GET', target)
      return (body['status'] as { succeeded?: number }).succeeded === 1
    }
    await until(isComplete, 'the Job is complete', 60_000)
    assert.deepEqual(kubelet.failures, [])
  })

  await t.test('a rolling update under load refuses only stale owners', async (sub) => {
    const before = [...kubelet.pods.keys()]
    const load = startOwners(sub, service)
    await until(() => load.takeovers() > 10, 'owners follow each other', 60_000)
    const template = { metadata: { annotations: { 'kubectl.kubernetes.io/restartedAt': 'now' } } }
    await cluster.patch(DEPLOYMENT, { spec: { template } })
    await rolledOut(cluster, kubelet, 3)
    await until(() => before.every((name) => !kubelet.pods.has(name)), 'the old Pods have ended', 60_000) // prettier-ignore
    await load.stop()
    assertInOrder(jobs)
    assert.deepEqual(kubelet.failures, [])
  })

  await t.test('a Pod that is killed takes no write of a newer owner with it', async (sub) => {
    const load = startOwners(sub, service)
    await until(() => load.takeovers() > 10, 'owners follow each other', 60_000)
    const [victim] = kubelet.pods.values()
    assert.ok(victim)
    for (const { kill } of victim.containers.values()) kill('SIGKILL')
    await until(() => kubelet.failures.length === 2, 'the kubelet notices', 60_000)
    await rolledOut(cluster, kubelet, 3)
    const sinceThen = load.takeovers() + 10
    await until(() => load.takeovers() > sinceThen, 'owners go on', 60_000)
    await load.stop()
    assertInOrder(jobs)
  })
}

/** An API that ends when it has responded to a write. */
const ONCE = `
require('node:http').createServer((request, response) => {
  response.end('done', () => request.method === 'PUT' && process.exit())
}).listen(process.env.PORT)`

function jobWithFence(): object {
  const annotations = prefixed({
    ...{ inject: 'true', scope: '/jobs/{job}/**', 'port-variable': 'PORT' },
    'allow-ephemeral-store': 'true',
  })
  const api = { name: 'api', image: 'jobs-api:latest', command: ['node', '-e', ONCE], ports: [{ containerPort: 9000 }] } // prettier-ignore
  const template = {
    metadata: { labels: { app: 'once' }, annotations },
    spec: { restartPolicy: 'Never', containers: [api] },
  }
  return { apiVersion: 'batch/v1', kind: 'Job', metadata: { name: 'once' }, spec: { template } }
}

/** As users get it, but nobody waits for 30 seconds when a Pod was killed. */
function manifest(): object[] {
  const text = readFileSync('deploy/kubernetes/annotated-deployment.yaml', 'utf8')
  const changed = text.replace('settle: 30s', 'settle: 2s')
  assert.notEqual(changed, text)
  return readObjects(changed)
}

/** Resolves when the Deployment has this many Pods of its newest template, all ready, and no others. */
async function rolledOut(cluster: Cluster, kubelet: Kubelet, replicas: number): Promise<void> {
  const isDone = async () => {
    // The new Pods need the processor more than this question.
    await pause(500)
    const { body } = await cluster.ask('GET', DEPLOYMENT)
    const status = body['status'] as Record<string, number>
    const counts = [status['replicas'], status['updatedReplicas'], status['availableReplicas']]
    return (
      status['observedGeneration'] === at(body, 'metadata.generation') &&
      counts.every((count) => count === replicas)
    )
  }
  await until(isDone, `${replicas} Pods are ready`, 300_000).catch((error: unknown) => {
    const logs = [...kubelet.pods.values()].flatMap(({ name, containers }) =>
      [...containers].map(
        ([container, { log }]) => `${name} ${container}: ${log.slice(-3).join('\n')}`,
      ),
    )
    assert.fail([String(error), ...kubelet.failures, ...logs].join('\n'))
  })
}

const PROJECT = process.cwd()
const readable = (source: string, target: string) => ({ source, target, readOnly: true })

/** What the Dockerfile makes. */
const SIDECAR: Image = {
  entrypoint: ['node', '/app/dist/cli.js'],
  env: { NODE_ENV: 'production' },
  workingFolder: '/var/lib/fencing-proxy',
  files: ['dist', 'node_modules', 'package.json'].map((name) =>
    readable(path.join(PROJECT, name), `/app/${name}`),
  ),
}

/** The legacy API, whose replicas all write to the database in the folder `jobs`. */
function apiWithJobs(jobs: string): Image {
  return {
    ...{ entrypoint: ['node', '/srv/api/legacy-api.js'], env: {}, workingFolder: '/srv' },
    files: [
      readable(import.meta.dirname, '/srv/api'),
      { source: jobs, target: '/srv/database', readOnly: false },
    ],
  }
}

interface Entry {
  readonly event: 'begins' | 'ends'
  readonly job: string
  readonly by: string
}

function readJobs(jobs: string): Entry[] {
  const lines = readFileSync(path.join(jobs, 'jobs.log'), 'utf8').trim().split('\n')
  return lines.map((line) => JSON.parse(line) as Entry)
}

function writesTo(jobs: string, job: number): string[] {
  return readJobs(jobs)
    .filter((entry) => entry.job === String(job))
    .map(({ event, by }) => `${by} ${event}`)
}

/** Asserts that nothing of an older owner's writes happened after a newer owner's first write had begun. */
function assertInOrder(jobs: string): void {
  const newest = new Map<string, number>()
  for (const { event, job, by } of readJobs(jobs)) {
    const before = newest.get(job) ?? 0
    assert.ok(Number(by) >= before, `job ${job}: a write of ${by} ${event} after one of ${before} began`) // prettier-ignore
    newest.set(job, Number(by))
  }
}

interface Load {
  /** How many newer owners have written so far. */
  takeovers(): number
  /** Waits for the writes that are under way. Rejects if an owner got a response that it must not get. */
  stop(): Promise<void>
}

/**
 * Each of four jobs has an owner that writes again and again, and then a newer one. The older one does not
 * know, and goes on for a while.
 */
function startOwners(t: TestContext, service: Service): Load {
  const responses = new Map<string, number>()
  let isOver = false
  let takeovers = 0
  const send = async (job: number, token: number) => {
    const response = await service.send({ job, token })
    const kind = [response.status, response.result].join(' ').trim()
    responses.set(kind, (responses.get(kind) ?? 0) + 1)
    return response
  }
  /** What a client does with the responses, as docs/reference/http-api.md says. */
  const writeAsOwner = async (job: number, token: number) => {
    for (;;) {
      const response = await send(job, token)
      if (response.status === 200) return
      assert.ok(isWorthAnotherTry(response), `the owner ${token} of job ${job} got ${JSON.stringify(response)}`) // prettier-ignore
      await pause(50)
    }
  }
  const work = async (job: number) => {
    for (let token = first; !isOver; token++) {
      for (let i = 0; i < 5; i++) {
        await writeAsOwner(job, token)
        await pause(50)
      }
      const late = [send(job, token), send(job, token)]
      await writeAsOwner(job, token + 1)
      takeovers++
      await Promise.all(late)
      const { status, result } = await send(job, token)
      assert.notEqual(status, 200, `${token} still writes to job ${job}, and ${token + 1} has written`) // prettier-ignore
      if (status === 409) assert.equal(result, 'stale')
    }
  }
  const first = Date.now()
  const working = Promise.all([1, 2, 3, 4].map(work))
  working.catch(() => undefined)
  t.after(() => (isOver = true))
  return {
    takeovers: () => takeovers,
    async stop() {
      isOver = true
      await working
      t.diagnostic(`${takeovers} takeovers; ${JSON.stringify(Object.fromEntries(responses))}`)
    },
  }
}

/**
 * Whether the manual tells the owner to send the write again. A broken connection is like no response, and
 * the address of a Pod that has just gone may still be in use.
 */
function isWorthAnotherTry({ status, result }: Response): boolean {
  if (typeof status === 'string')
    return ['ECONNREFUSED', 'ECONNRESET', 'EHOSTUNREACH', 'ETIMEDOUT'].includes(status)
  const RETRIED = ['busy', 'unavailable', 'unreachable', 'incomplete', 'unknown']
  return result !== undefined && RETRIED.includes(result)
}

/** PostgreSQL with a role for the fence, and the Secret that says how to reach it. */
async function startDatabase(t: TestContext, network: PodNetwork): Promise<object> {
  const server = await startPostgres(t, { listen_addresses: `127.0.0.1,${network.node}` })
  await server.write('pg_hba.conf', 'host all postgres 127.0.0.1/32 trust\nhost all all 0.0.0.0/0 scram-sha-256\n') // prettier-ignore
  await server.sql("CREATE ROLE app LOGIN PASSWORD 'a/b@c'; SELECT pg_reload_conf()")
  await server.sql('CREATE DATABASE app OWNER app')
  // The names are those of CloudNativePG.
  const stringData = {
    ...{ username: 'app', password: 'a/b@c', dbname: 'app', host: 'jobs-db-rw' },
    port: String(server.port),
    uri: `postgresql://app:${encodeURIComponent('a/b@c')}@jobs-db-rw:${server.port}/app`,
  }
  return { apiVersion: 'v1', kind: 'Secret', metadata: { name: 'jobs-db-app' }, stringData }
}
