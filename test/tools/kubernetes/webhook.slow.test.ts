import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { X509Certificate } from 'node:crypto'
import { once } from 'node:events'
import { readFileSync } from 'node:fs'
import { copyFile, mkdir, mkdtemp, rename, rm, symlink, writeFile } from 'node:fs/promises'
import https from 'node:https'
import path from 'node:path'
import { describe, test, type TestContext } from 'node:test'
import tls from 'node:tls'
import { fileURLToPath } from 'node:url'
import { parse } from 'yaml'
import { injectManifests } from '../../support/kubernetes/texts.ts'
import type { Pod } from '../../../src/tools/kubernetes/model/pod.ts'
import {
  startWebhook,
  WebhookStartError,
  type WebhookSettings,
} from '../../../src/tools/kubernetes/webhook.ts'
import { createLog } from '../../../src/base/log.ts'
import { selfSignedBy } from '../../support/certificate.ts'
import { freePort } from '../../support/free-port.ts'
import { temporaryFolder } from '../../support/folder.ts'
import { until } from '../../support/poll.ts'
import { connect } from '../../support/raw-client.ts'
import { applyPatch } from '../../support/kubernetes/rfc6902.ts'
import { RISKY_PODS } from '../../support/kubernetes/risky-pods.ts'
import {
  APP,
  INJECTOR,
  REAL_ENOUGH,
  containerOf,
  parsePod,
  podOf,
  prefixed,
  reviews,
  type Parts,
} from '../../support/kubernetes/samples.ts'
import { linkerd } from './inject/injectors.ts'
import { CLI } from '../../support/built.ts'

const PATIENT_WEBHOOK = fileURLToPath(new URL('patient-webhook.js', import.meta.url))

interface CertificateFiles {
  readonly cert: string
  readonly key: string
}

/** A self-signed certificate for 127.0.0.1. */
async function makeCertificate(folder: string, name: string): Promise<CertificateFiles> {
  const files = { cert: path.join(folder, `${name}.crt`), key: path.join(folder, `${name}.key`) }
  const { cert, key } = await selfSignedBy(
    `/CN=${name}`,
    await mkdtemp(path.join(folder, 'issued-')),
    'IP:127.0.0.1',
  )
  await writeFile(files.cert, cert)
  await writeFile(files.key, key)
  return files
}

/** Replaces a file atomically, so that the webhook never reads half of it. */
async function put(from: string, to: string): Promise<void> {
  await copyFile(from, `${to}.new`)
  await rename(`${to}.new`, to)
}

/** A Pod whose owner has chosen how clients reach the fence. */
function steeredPod(parts: Parts = {}): Pod {
  return podOf({ annotations: { steering: 'named-port' }, ...parts })
}

interface HttpResponse {
  readonly status: number
  readonly text: string
}

interface Webhook {
  readonly port: number
  readonly files: CertificateFiles
  readonly folder: string
  readonly log: Record<string, unknown>[]
  readonly close: () => Promise<void>
  ask(target: string, body: unknown, headers?: Record<string, string>): Promise<HttpResponse>
  get(target: string): Promise<HttpResponse>
}

async function startOne(t: TestContext, settings: Partial<WebhookSettings> = {}): Promise<Webhook> {
  const folder = await temporaryFolder(t)
  const files = settings.certificate ?? (await makeCertificate(folder, 'webhook'))
  const log: Record<string, unknown>[] = []
  const write = (line: string) => void log.push(JSON.parse(line) as Record<string, unknown>)
  const running = await startWebhook(
    {
      listen: { host: '127.0.0.1', port: 0 },
      certificate: files,
      injector: INJECTOR,
      certificateCheckMs: 1,
      ...settings,
    },
    createLog('info', { write }),
  )
  t.after(() => running.close())
  const port = Number(running.address.split(':').at(-1))
  const ca = readFileSync(files.cert)

  const send = (method: string, target: string, body: string, headers: Record<string, string>) =>
    new Promise<HttpResponse>((resolve, reject) => {
      const options = { host: '127.0.0.1', port, method, path: target, headers, ca, agent: false }
      const request = https.request(options, (response) => {
        let text = ''
        response.setEncoding('utf8')
        response.on('data', (chunk: string) => (text += chunk))
        response.on('end', () => resolve({ status: response.statusCode ?? 0, text }))
        response.on('error', reject)
      })
      request.on('error', reject)
      request.end(body)
    })
  return {
    port,
    files,
    folder,
    log,
    close: () => running.close(),
    ask: (target, body, headers = { 'content-type': 'application/json' }) =>
      send('POST', target, typeof body === 'string' ? body : JSON.stringify(body), headers),
    get: (target) => send('GET', target, '', {}),
  }
}

interface Response {
  readonly uid: string
  readonly allowed: boolean
  readonly patchType?: string
  readonly patch?: string
  readonly warnings?: string[]
  readonly status?: { readonly code: number; readonly message: string }
}

function responseOf({ status, text }: HttpResponse): Response {
  assert.equal(status, 200, text)
  const review = JSON.parse(text) as { apiVersion: string; kind: string; response: Response }
  assert.equal(review.apiVersion, 'admission.k8s.io/v1')
  assert.equal(review.kind, 'AdmissionReview')
  return review.response
}

function patched(object: unknown, { patchType, patch }: Response): Pod {
  assert.equal(patchType, 'JSONPatch')
  const operations = JSON.parse(Buffer.from(patch ?? '', 'base64').toString()) as unknown[]
  return parsePod(applyPatch(object, operations))
}

function reviewOf(object: unknown, more: Record<string, unknown> = {}) {
  const kind = { group: '', version: 'v1', kind: 'Pod' }
  const request = { uid: 'u-1', kind, operation: 'CREATE', object, namespace: 'orders', ...more }
  return { apiVersion: 'admission.k8s.io/v1', kind: 'AdmissionReview', request }
}

test("both webhooks warn about another framework's placeholder, and admit the object", async (t) => {
  const webhook = await startOne(t)
  const pod = podOf({ annotations: { steering: 'named-port', scope: '/jobs/:id/**' } })
  const workload = { apiVersion: 'apps/v1', kind: 'StatefulSet', spec: { template: pod } }
  for (const [target, object] of Object.entries({ '/mutate': pod, '/validate': workload })) {
    const { allowed, warnings = [] } = responseOf(await webhook.ask(target, reviewOf(object)))
    assert.equal(allowed, true)
    assert.match(warnings.join('\n'), /:id is not a placeholder here.*write \{id\}/)
  }
})

describe('/mutate', () => {
  test('responds to every real request, first, reinvoked and dry run', async (t) => {
    const webhook = await startOne(t)
    for (const { file, body } of reviews()) {
      const pod = parsePod(body.request.object)
      const asks = pod.metadata?.annotations?.['fencing-proxy.io/inject'] === 'true'

      const asIs = responseOf(await webhook.ask('/mutate', body))
      assert.equal(asIs.uid, body.request.uid)
      assert.equal(asIs.allowed, !asks, file)
      assert.equal(asIs.patch, undefined)
      if (!asks) continue
      assert.match(asIs.status?.message ?? '', /nothing says what to fence/)

      const annotations = {
        ...pod.metadata?.annotations,
        ...prefixed({ ...REAL_ENOUGH, steering: 'named-port' }),
      }
      const object = { ...pod, metadata: { ...pod.metadata, annotations } }
      const whole = { ...body, request: { ...body.request, object } }
      const response = responseOf(await webhook.ask('/mutate', whole))
      assert.equal(response.allowed, true, file)
      assert.equal(response.warnings?.length, 1)
      const injected = patched(object, response)
      assert.ok(containerOf(injected, 'fencing-proxy'))

      const again = responseOf(
        await webhook.ask('/mutate', { ...body, request: { ...body.request, object: injected } }),
      )
      assert.deepEqual(again, { uid: body.request.uid, allowed: true })
    }
  })

  test('a dry run gets the same response', async (t) => {
    const webhook = await startOne(t)
    const [wet, dry] = await Promise.all(
      [false, true].map(async (dryRun) =>
        responseOf(await webhook.ask('/mutate', reviewOf(steeredPod(), { dryRun }))),
      ),
    )
    assert.deepEqual(dry, wet)
  })

  test('a denial says why and what to do, and has no patch', async (t) => {
    const webhook = await startOne(t)
    const pod = podOf({ spec: { hostNetwork: true } })
    const { allowed, status, patch } = responseOf(await webhook.ask('/mutate', reviewOf(pod)))
    assert.equal(allowed, false)
    assert.equal(patch, undefined)
    assert.equal(status?.code, 403)
    assert.match(status.message, /^fencing-proxy: the Pod has hostNetwork.*; remove hostNetwork$/)
  })

  test('a Pod is refused if nobody has chosen how clients reach its fence', async (t) => {
    const webhook = await startOne(t)
    const ask = async (pod: unknown) => responseOf(await webhook.ask('/mutate', reviewOf(pod)))
    const reasonOf = async (env: object[]) => {
      const { allowed, patch, status } = await ask(podOf({ containers: [{ ...APP, env }] }))
      assert.deepEqual(
        { allowed, patch, code: status?.code },
        { allowed: false, patch: undefined, code: 403 },
      )
      return status?.message ?? ''
    }
    const [hidden, other] = [
      { name: 'A', valueFrom: {} },
      { name: 'B', value: ':8080' },
    ]
    assert.match(
      await reasonOf([hidden, other]),
      /^fencing-proxy: no annotation says how clients reach the fence; add fencing-proxy.io\/port-variable: "PORT" if .*app-moved-to or app-socket.* "redirect".* "named-port".* inject check -f -$/,
    )
    assert.match(
      await reasonOf([other, { name: 'HTTP_PORT', value: '8080' }]),
      /port-variable: "HTTP_PORT" if /,
    )

    for (const annotations of [
      { steering: 'named-port' },
      { steering: 'redirect' },
      { steering: 'none' },
      { 'port-variable': 'PORT' },
      { 'app-moved-to': '9000' },
      { 'app-socket': '/run/app/api.sock' },
    ]) {
      assert.equal((await ask(podOf({ annotations }))).allowed, true, JSON.stringify(annotations))
    }
    const defaults = { steering: 'named-port' }
    const steering = await startOne(t, { injector: { ...INJECTOR, defaults } })
    assert.equal(responseOf(await steering.ask('/mutate', reviewOf(podOf()))).allowed, true)
  })

  test('a Pod that `inject -f` has fenced stays as it is, or gets the newer sidecar', async (t) => {
    const webhook = await startOne(t)
    const written = injectManifests(
      JSON.stringify({ kind: 'Pod', ...podOf({ annotations: { steering: 'named-port' } }) }),
      INJECTOR,
    )
    assert.ok(written.kind === 'injected')
    const object: unknown = parse(written.yaml)
    const again = responseOf(await webhook.ask('/mutate', reviewOf(object)))
    assert.deepEqual(again, { uid: 'u-1', allowed: true })

    const newer = await startOne(t, { injector: { ...INJECTOR, image: 'example/fencing-proxy:3' } })
    const upgraded = patched(object, responseOf(await newer.ask('/mutate', reviewOf(object))))
    assert.equal(containerOf(upgraded, 'fencing-proxy').image, 'example/fencing-proxy:3')
  })

  for (const [risk, { pod, reason, corrected }] of Object.entries(RISKY_PODS)) {
    test(`a Pod with ${risk} is refused, and admitted after the remedy`, async (t) => {
      const webhook = await startOne(t)
      const ask = async (one: Pod) => responseOf(await webhook.ask('/mutate', reviewOf(one)))
      const { allowed, patch, status } = await ask(pod)
      assert.deepEqual([allowed, patch, status?.code], [false, undefined, 403])
      assert.match(status?.message ?? '', reason)

      const again = await ask(patched(corrected, await ask(corrected)))
      assert.deepEqual([again.allowed, again.patch], [true, undefined])
    })
  }

  test('a second call keeps the fenced port, although another webhook has added one', async (t) => {
    const webhook = await startOne(t)
    const ask = async (one: Pod) => responseOf(await webhook.ask('/mutate', reviewOf(one)))
    const fenced = patched(steeredPod(), await ask(steeredPod()))
    fenced.spec.containers.push({ name: 'agent', image: 'a', ports: [{ containerPort: 9000 }] })
    const again = await ask(fenced)
    assert.deepEqual([again.allowed, again.patch], [true, undefined])
  })

  test('an update of a running Pod is never refused', async (t) => {
    const webhook = await startOne(t)
    for (const { pod } of Object.values(RISKY_PODS)) {
      const review = reviewOf(pod, { operation: 'UPDATE' })
      const { allowed, patch } = responseOf(await webhook.ask('/mutate', review))
      assert.deepEqual([allowed, patch], [true, undefined])
    }
  })

  test('leaves the ports of Linkerd alone until it has added those of the namespace', async (t) => {
    const webhook = await startOne(t)
    const ask = async (one: Pod) =>
      patched(one, responseOf(await webhook.ask('/mutate', reviewOf(one))))
    const key = 'config.linkerd.io/skip-inbound-ports'
    const pod = steeredPod()
    Object.assign(pod.metadata?.annotations ?? {}, { 'linkerd.io/inject': 'enabled' })
    const first = await ask(pod)
    assert.equal(first.metadata?.annotations?.[key], undefined)
    Object.assign(first.metadata?.annotations ?? {}, { [key]: '9100' })
    assert.equal((await ask(linkerd(first))).metadata?.annotations?.[key], '9100,8080,15081')
  })

  test('a mirror Pod is allowed with a warning', async (t) => {
    const webhook = await startOne(t)
    const annotations = { ...podOf().metadata?.annotations, 'kubernetes.io/config.mirror': 'x' }
    const response = responseOf(
      await webhook.ask('/mutate', reviewOf(podOf({ metadata: { annotations } }))),
    )
    assert.equal(response.allowed, true)
    assert.match(response.warnings?.[0] ?? '', /static Pod/)
  })

  test('a Pod that cannot be read is refused', async (t) => {
    const webhook = await startOne(t)
    const broken = { ...podOf(), spec: { containers: [{ name: 7 }] } }
    const { allowed, status } = responseOf(await webhook.ask('/mutate', reviewOf(broken)))
    assert.equal(allowed, false)
    assert.match(status?.message ?? '', /spec\.containers\.0\.name/)
  })

  test('an unexpected error causes a refusal, and the process goes on', async (t) => {
    let broken = false
    const injector = {
      ...INJECTOR,
      get image(): string {
        if (broken) throw new Error('boom')
        return INJECTOR.image
      },
    }
    const webhook = await startOne(t, { injector })
    broken = true
    const failed = responseOf(await webhook.ask('/mutate', reviewOf(steeredPod())))
    assert.equal(failed.allowed, false)
    assert.equal(failed.status?.code, 500)
    assert.doesNotMatch(failed.status.message, /boom/)
    assert.ok(webhook.log.some(({ event }) => event === 'injection_failed'))
    broken = false
    assert.equal(responseOf(await webhook.ask('/mutate', reviewOf(steeredPod()))).allowed, true)
  })

  test('anything but a new Pod is allowed, with a warning that the webhook’s rules are wrong', async (t) => {
    const webhook = await startOne(t)
    for (const more of [
      { operation: 'UPDATE' },
      { operation: 'DELETE', object: null },
      { subResource: 'ephemeralcontainers' },
      { kind: { group: 'apps', version: 'v1', kind: 'Deployment' } },
    ]) {
      const response = responseOf(await webhook.ask('/mutate', reviewOf(podOf(), more)))
      assert.equal(response.allowed, true)
      assert.equal(response.patch, undefined)
      assert.equal(response.warnings?.length, 1)
    }
  })
})

describe('/validate', () => {
  const kind = { group: 'apps', version: 'v1', kind: 'Deployment' }
  const template = steeredPod()

  const workload = (replicas: number, annotations = {}, pod: object = template) => ({
    kind: 'StatefulSet',
    metadata: { name: 'web', annotations: prefixed(annotations) },
    spec: { replicas, template: pod },
  })
  const bare = { spec: template.spec }

  test('refuses a workload whose Pods would not be fenced as it says', async (t) => {
    const webhook = await startOne(t)
    for (const [object, reason] of [
      [workload(1, { inject: 'true' }, bare), /inject is on the StatefulSet/],
      [workload(1, { settle: '5m' }), /settle has no effect/],
      [workload(2), /2 replicas .* store migrate/],
      [{ ...workload(2), kind: 'Deployment' }, /2 replicas/],
    ] as const) {
      const { allowed, status } = responseOf(await webhook.ask('/validate', reviewOf(object)))
      assert.deepEqual([allowed, status?.code], [false, 403])
      assert.match(status?.message ?? '', reason)
    }
  })

  test('refuses an update only if it adds a fault, or makes one larger', async (t) => {
    const webhook = await startOne(t)
    const misplaced = { inject: 'true' }
    const observing = steeredPod({ annotations: { steering: 'named-port', observe: 'true' } })
    const deployment = (pod: object) => ({ ...workload(2, {}, pod), kind: 'Deployment' })
    for (const [oldObject, object, isAllowed] of [
      [workload(3), workload(3), true],
      [workload(3), workload(2), true],
      [workload(3, { settle: '5m' }), workload(3), true],
      [workload(3, misplaced, bare), workload(0, misplaced, bare), true],
      [workload(1), workload(2), false],
      [workload(2), workload(3), false],
      [workload(3), workload(2, { settle: '5m' }), false],
      [workload(1, { settle: '5m' }), workload(1, { settle: '9m' }), false],
      [workload(1, misplaced), workload(1, misplaced, bare), false],
      [deployment(observing), deployment(template), false],
    ] as const) {
      const review = reviewOf(object, { operation: 'UPDATE', oldObject })
      const { allowed, warnings } = responseOf(await webhook.ask('/validate', review))
      assert.equal(allowed, isAllowed, JSON.stringify([oldObject, object]))
      if (allowed) assert.match(warnings?.[0] ?? '', /do not share a fence|not fenced/)
    }
  })

  test('accepts an update of the largest workload, whose review contains it twice', async (t) => {
    const webhook = await startOne(t)
    const object = { ...workload(1), status: 'x'.repeat(3_000_000) }
    const review = reviewOf(object, { operation: 'UPDATE', oldObject: object })
    assert.equal(responseOf(await webhook.ask('/validate', review)).allowed, true)
  })

  test('refuses a template without the label, if the server needs it', async (t) => {
    const webhook = await startOne(t, { injector: { ...INJECTOR, kubernetesMinor: 27 } })
    const ask = async (pod: object) =>
      responseOf(await webhook.ask('/validate', reviewOf(workload(1, {}, pod)))).allowed
    assert.equal(await ask(template), false)
    const metadata = { ...template.metadata, labels: prefixed({ inject: 'true' }) }
    assert.equal(await ask({ ...template, metadata }), true)
  })

  test('says that the Pods will be refused, with the message of the refusal', async (t) => {
    const webhook = await startOne(t)
    const refusal = responseOf(await webhook.ask('/mutate', reviewOf(podOf())))
    const spec = { strategy: { type: 'Recreate' }, template: podOf() }
    const told = responseOf(
      await webhook.ask('/validate', reviewOf({ kind: 'Deployment', spec }, { kind })),
    )
    const reason = refusal.status?.message.replace('fencing-proxy: ', '')
    assert.deepEqual(told.warnings, [`fencing-proxy: its Pods will be refused: ${reason}`])
  })

  test('says that clients connect to another port, unless they do not', async (t) => {
    const webhook = await startOne(t)
    const told = async (annotations: Record<string, string>) => {
      const { metadata, spec: pod } = podOf({ annotations })
      const spec = { strategy: { type: 'Recreate' }, template: { metadata, spec: pod } }
      const object = { kind: 'Deployment', spec }
      return responseOf(await webhook.ask('/validate', reviewOf(object, { kind }))).warnings ?? []
    }
    const [warning = '', ...more] = await told({ steering: 'named-port' })
    assert.match(
      warning,
      /^fencing-proxy: clients connect to port 15080 now: a NetworkPolicy that allows only 8080 blocks them/,
    )
    assert.deepEqual(more, [])
    for (const steering of ['redirect', 'none']) assert.deepEqual(await told({ steering }), [])
    assert.deepEqual(await told({ 'app-socket': '/run/a/api.sock' }), [])
  })

  test('does not warn if nothing is wrong, or if it cannot read the object', async (t) => {
    const webhook = await startOne(t)
    const socket = podOf({ annotations: { 'app-socket': '/run/a/api.sock' } })
    const spec = { strategy: { type: 'Recreate' }, template: socket }
    for (const object of [{ kind: 'Deployment', spec }, null, 7, { kind: 'Deployment' }]) {
      const response = responseOf(await webhook.ask('/validate', reviewOf(object, { kind })))
      assert.deepEqual(response, { uid: 'u-1', allowed: true })
    }
  })
})

describe('an invalid request', () => {
  test('gets 415, 400, 413 or 404', async (t) => {
    const webhook = await startOne(t)
    const json = { 'content-type': 'application/json' }
    const fine = JSON.stringify(reviewOf(podOf()))
    const padded = (bytes: number) => fine.padEnd(bytes, ' ')
    const cases: [status: number, body: unknown, headers: Record<string, string>][] = [
      [415, fine, { 'content-type': 'text/plain' }],
      [415, fine, { 'content-type': 'application/yaml' }],
      [415, fine, {}],
      [400, '', json],
      [400, '{"kind":', json],
      [400, '[]', json],
      [400, 'null', json],
      [400, { ...reviewOf(podOf()), apiVersion: 'admission.k8s.io/v1beta1' }, json],
      [400, { apiVersion: 'admission.k8s.io/v1', kind: 'AdmissionReview' }, json],
      [400, reviewOf(podOf(), { uid: '' }), json],
      [413, padded(7 * 1024 * 1024 + 1), json],
      [200, padded(7 * 1024 * 1024), json],
      [200, fine, { 'content-type': 'application/json; charset=utf-8' }],
    ]
    for (const [status, body, headers] of cases) {
      const response = await webhook.ask('/mutate', body, headers)
      assert.equal(response.status, status, `${JSON.stringify(headers)} ${response.text}`)
    }
    assert.equal((await webhook.get('/mutate')).status, 404)
    assert.equal((await webhook.ask('/', {})).status, 404)
  })

  test('times out if it does not arrive whole, also while stopping', async (t) => {
    const webhook = await startOne(t, { requestTimeoutMs: 200 })
    const halfRequest = () => {
      const ca = readFileSync(webhook.files.cert)
      const socket = tls.connect({ host: '127.0.0.1', port: webhook.port, ca })
      t.after(() => socket.destroy())
      const seen = { received: '', secure: false, closed: false }
      socket.on('data', (chunk: Buffer) => (seen.received += chunk.toString()))
      socket.on('secureConnect', () => (seen.secure = true))
      socket.on('error', () => undefined)
      socket.on('close', () => (seen.closed = true))
      socket.write(
        'POST /mutate HTTP/1.1\r\nHost: x\r\nContent-Type: application/json\r\nContent-Length: 99\r\n\r\n{',
      )
      return seen
    }
    const first = halfRequest()
    await until(() => first.closed, 'the connection is closed')
    assert.match(first.received, /^HTTP\/1\.1 408 /)

    const second = halfRequest()
    await until(() => second.secure, 'it is connected')
    await webhook.close()
    await until(() => second.closed, 'the second is closed')
  })
})

describe('health and metrics', () => {
  test('report the state, and count the reviews', async (t) => {
    const webhook = await startOne(t)
    assert.equal((await webhook.get('/healthz')).status, 200)
    await webhook.ask('/mutate', reviewOf(steeredPod()))
    await webhook.ask('/mutate', reviewOf(podOf({ spec: { hostNetwork: true } })))
    const { text } = await webhook.get('/metrics')
    assert.match(text, /^fencing_injector_reviews_total\{path="\/mutate",result="injected"\} 1$/m)
    assert.match(text, /^fencing_injector_reviews_total\{path="\/mutate",result="denied"\} 1$/m)
    const expiry = Number(/^fencing_injector_certificate_expires_seconds (\S+)$/m.exec(text)?.[1])
    const { validTo } = new X509Certificate(readFileSync(webhook.files.cert))
    assert.equal(expiry, Date.parse(validTo) / 1000)
  })

  test('the log has each decision, and nothing of the Pod’s content', async (t) => {
    const webhook = await startOne(t)
    const app = { name: 'app', image: 'x', env: [{ name: 'PASSWORD', value: 'hunter2' }] }
    const ports = [{ name: 'http', containerPort: 8080 }]
    await webhook.ask('/mutate', reviewOf(steeredPod({ containers: [{ ...app, ports }] })))
    await webhook.ask('/mutate', reviewOf(podOf({ containers: [app] })))
    await webhook.ask('/mutate', reviewOf({ ...podOf(), metadata: { name: 'asks-nothing' } }))
    const [injected, denied, ...rest] = webhook.log.filter(({ event }) =>
      String(event).startsWith('admission_'),
    )
    assert.deepEqual(rest, [])
    assert.equal(injected?.event, 'admission_injected')
    assert.equal(injected.namespace, 'orders')
    assert.equal(injected.name, 'web')
    assert.equal(denied?.event, 'admission_denied')
    assert.match(String(denied.reason), /no container declares/)
    assert.doesNotMatch(JSON.stringify(webhook.log), /hunter2|PASSWORD|PRIVATE KEY/)
  })
})

describe('TLS', () => {
  const served = (port: number) =>
    new Promise<{ name: string; protocol: string | null }>((resolve, reject) => {
      const socket = tls.connect({ host: '127.0.0.1', port, rejectUnauthorized: false }, () => {
        resolve({
          name: String(socket.getPeerCertificate().subject.CN),
          protocol: socket.getProtocol(),
        })
        socket.destroy()
      })
      socket.on('error', reject)
    })

  test('is required, in version 1.2 or later', async (t) => {
    const webhook = await startOne(t)
    const untrusting = new Promise((resolve, reject) => {
      tls
        .connect({ host: '127.0.0.1', port: webhook.port }, () => resolve(undefined))
        .on('error', reject)
    })
    await assert.rejects(untrusting, { code: 'DEPTH_ZERO_SELF_SIGNED_CERT' })
    const old = new Promise((resolve, reject) => {
      const options = {
        host: '127.0.0.1',
        port: webhook.port,
        rejectUnauthorized: false,
        maxVersion: 'TLSv1.1',
        minVersion: 'TLSv1',
        ciphers: 'DEFAULT@SECLEVEL=0',
      } as const
      tls.connect(options, () => resolve(undefined)).on('error', reject)
    })
    await assert.rejects(old, /alert protocol version/)
  })

  test('uses a renewed certificate without a restart, and keeps the old one while the files do not match', async (t) => {
    const folder = await temporaryFolder(t)
    const first = await makeCertificate(folder, 'first')
    const second = await makeCertificate(folder, 'second')
    const certificate = { cert: path.join(folder, 'tls.crt'), key: path.join(folder, 'tls.key') }
    await put(first.cert, certificate.cert)
    await put(first.key, certificate.key)
    const webhook = await startOne(t, { certificate })
    assert.equal((await served(webhook.port)).name, 'first')

    const seen = (event: string) => webhook.log.filter((line) => line.event === event).length
    await put(second.cert, certificate.cert)
    await until(() => seen('certificate_unreadable') === 1, 'the mismatch is logged')
    assert.equal((await served(webhook.port)).name, 'first')
    await rm(certificate.key)
    await until(() => seen('certificate_unreadable') === 2, 'the missing file is logged')
    assert.equal((await served(webhook.port)).name, 'first')

    await put(second.key, certificate.key)
    await until(() => seen('certificate_read') === 1, 'the new certificate is read')
    assert.equal((await served(webhook.port)).name, 'second')
    const broken = path.join(folder, 'broken')
    await writeFile(broken, 'no certificate')
    await put(broken, certificate.cert)
    await until(() => seen('certificate_unreadable') === 3, 'the broken file is logged')
    assert.equal((await served(webhook.port)).name, 'second')

    const told = webhook.log
      .filter(({ event }) => event === 'certificate_unreadable')
      .map(({ err }) => JSON.stringify(err))
    for (const [i, reason] of told.entries()) assert.notEqual(reason, told[i - 1], 'logged once')
  })

  test('follows the symbolic link that Kubernetes swaps in a Secret volume', async (t) => {
    const folder = await temporaryFolder(t)
    const [first, second] = [path.join(folder, '1'), path.join(folder, '2')]
    for (const [link, name] of [
      [first, 'first'],
      [second, 'second'],
    ] as const) {
      await mkdir(link)
      const files = await makeCertificate(folder, name)
      await rename(files.cert, path.join(link, 'tls.crt'))
      await rename(files.key, path.join(link, 'tls.key'))
    }
    const data = path.join(folder, '..data')
    await symlink('1', data)
    const certificate = { cert: path.join(data, 'tls.crt'), key: path.join(data, 'tls.key') }
    const webhook = await startOne(t, { certificate })
    await symlink('2', `${data}_tmp`)
    await rename(`${data}_tmp`, data)
    await until(async () => (await served(webhook.port)).name === 'second', 'the new one is served')
  })
})

describe('start and stop', () => {
  test('a start that cannot succeed says which flag is wrong', async (t) => {
    const webhook = await startOne(t)
    const missing = { cert: '/nowhere/tls.crt', key: '/nowhere/tls.key' }
    await assert.rejects(startOne(t, { certificate: missing }), (error) => {
      return (
        error instanceof WebhookStartError &&
        /--tls-cert: the file does not exist/.test(error.message)
      )
    })
    const other = await makeCertificate(webhook.folder, 'other')
    const unfit = { cert: webhook.files.cert, key: other.key }
    await assert.rejects(startOne(t, { certificate: unfit }), WebhookStartError)
    const listen = { host: '127.0.0.1', port: webhook.port }
    await assert.rejects(startOne(t, { listen }), (error) => {
      return error instanceof WebhookStartError && /--listen .*EADDRINUSE/.test(error.message)
    })
  })

  test('it stops while a client keeps a connection open, and once only', async (t) => {
    const webhook = await startOne(t)
    const agent = new https.Agent({ keepAlive: true, ca: readFileSync(webhook.files.cert) })
    t.after(() => agent.destroy())
    await new Promise<void>((resolve, reject) => {
      https
        .get({ host: '127.0.0.1', port: webhook.port, path: '/healthz', agent }, (response) => {
          response.resume().on('end', resolve)
        })
        .on('error', reject)
    })
    await Promise.all([webhook.close(), webhook.close()])
    await assert.rejects(webhook.get('/healthz'), { code: 'ECONNREFUSED' })
    assert.equal(webhook.log.filter(({ event }) => event === 'stopped').length, 1)
  })
})

test('the process stops cleanly at SIGHUP, and ignores SIGUSR1 and SIGUSR2', async (t) => {
  const { cert, key } = await makeCertificate(await temporaryFolder(t), 'webhook')
  const flags = ['--image', 'x:1', '--tls-cert', cert, '--tls-key', key, '--listen', '127.0.0.1:0']
  const child = spawn(process.execPath, [CLI, 'inject', 'serve', ...flags])
  t.after(() => child.kill('SIGKILL'))
  const closed = once(child, 'close')
  let [stdout, stderr] = ['', '']
  child.stdout.on('data', (chunk: Buffer) => (stdout += chunk.toString()))
  child.stderr.on('data', (chunk: Buffer) => (stderr += chunk.toString()))
  await until(() => stdout.includes('"started"'))
  for (const signal of ['SIGUSR1', 'SIGUSR2', 'SIGHUP'] as const) child.kill(signal)
  assert.deepEqual(await closed, [0, null])
  assert.match(stdout, /"stopped"/)
  assert.equal(stderr, '')
})

test(
  'a body of 1 MB in one-byte chunks fits the memory limit of the Pod (GHSA-5jx6-q7gq-p2vm)',
  { skip: process.platform !== 'linux' && 'this reads /proc' },
  async (t) => {
    const { cert, key } = await makeCertificate(await temporaryFolder(t), 'webhook')
    const port = await freePort()
    const child = spawn(process.execPath, [PATIENT_WEBHOOK, String(port), cert, key])
    t.after(() => child.kill('SIGKILL'))
    let log = ''
    child.stdout.on('data', (chunk: Buffer) => (log += chunk.toString()))
    await until(() => log.includes('"started"'))
    const client = await connect(t, port, { ca: readFileSync(cert) })
    const head = 'POST /mutate HTTP/1.1\r\nHost: a\r\nContent-Type: application/json\r\n'
    const chunks = `${'1\r\n \r\n'.repeat(1_000_000)}2\r\n{}\r\n0\r\n\r\n`
    client.send(`${head}Transfer-Encoding: chunked\r\n\r\n${chunks}`)
    await until(() => client.received.includes('}') || client.ended, 'a response', 120_000)
    assert.match(client.received, /not an AdmissionReview/)
    const status = readFileSync(`/proc/${String(child.pid)}/status`, 'utf8')
    const peakKiB = Number(/VmHWM:\s*(\d+)/.exec(status)?.[1])
    assert.ok(peakKiB < 256 * 1024, `${peakKiB} KiB`)
  },
)
