/**
 * The admission webhook. Kubernetes calls it over HTTPS for each new Pod (/mutate) and for each
 * workload (/validate). Every valid AdmissionReview gets a response. An internal error denies the
 * Pod: a Pod must not start without its fence.
 */
import fastify, { type FastifyInstance } from 'fastify'
import { Counter, Gauge, Registry } from 'prom-client'
import * as z from 'zod'
import { messageOf } from '../../base/errors.ts'
import { collectProcessMetrics } from '../../base/process-metrics.ts'
import { CertificateError, expiryOf, readPem, watchPem } from '../../http/net/certificate.ts'
import { Conditions } from '../../model/conditions.ts'
import type { Log } from '../../base/log.ts'
import { addressOf, bindable } from '../../http/net/sockets.ts'
import { decide, denialOf } from './inject/patch.ts'
import { fits, errorIn, readPod } from './model/pod.ts'
import type { Injector } from './inject/settings.ts'
import { reviewWorkload, sidecarWarnings } from './inject/workload-problems.ts'
import { readManifest } from './inject/workload.ts'

export interface WebhookSettings {
  readonly listen: { readonly host: string; readonly port: number }
  /** PEM files. */
  readonly certificate: { readonly cert: string; readonly key: string }
  readonly injector: Injector
  /** How often to read the certificate's files; default: 10 s. */
  readonly certificateCheckMs?: number
  /** How long a request may take to arrive; default: 10 s. */
  readonly requestTimeoutMs?: number
}

export interface RunningWebhook {
  /** `host:port`. */
  readonly address: string
  /** Finishes the requests in flight, and closes. Further calls return the same promise. */
  close(): Promise<void>
}

/** A startup error that an operator can fix; `message` names the cause. */
export class WebhookStartError extends Error {
  override readonly name = 'WebhookStartError'
}

/** The API server accepts objects of up to 3 MiB, and the review of an update contains two. */
const BODY_LIMIT = 7 * 1024 * 1024
const REQUEST_TIMEOUT_MS = 10_000

export async function startWebhook(settings: WebhookSettings, log: Log): Promise<RunningWebhook> {
  const { listen, certificate: files, injector } = settings
  const requestTimeoutMs = settings.requestTimeoutMs ?? REQUEST_TIMEOUT_MS
  const certificate = await readPem(files).catch((error: unknown) => {
    if (!(error instanceof CertificateError)) throw error
    throw new WebhookStartError(`--tls-${error.setting}: ${error.message}`)
  })
  const metrics = createMetrics()
  metrics.expiresAt.set(expiryOf(certificate.cert))

  const app = fastify({
    https: {
      cert: certificate.cert,
      key: certificate.key,
      minVersion: 'TLSv1.2',
      // Node applies the longer of headersTimeout and requestTimeout. Setting requestTimeout here
      // also caps the default headersTimeout.
      requestTimeout: requestTimeoutMs,
      // How often Node checks these timeouts.
      connectionsCheckingInterval: 1_000,
    },
    logger: false,
    bodyLimit: BODY_LIMIT,
    requestTimeout: requestTimeoutMs,
    // Longer than the API server keeps idle connections, so that we do not close one just as the
    // API server sends a request on it.
    keepAliveTimeout: 120_000,
    forceCloseConnections: 'idle',
  })
  addRoutes(app, injector, metrics, log)

  try {
    await app.listen({ host: bindable(listen.host), port: listen.port })
  } catch (error) {
    throw new WebhookStartError(`--listen ${listen.host}:${listen.port}: ${messageOf(error)}`)
  }
  const use = ({ cert, key }: typeof certificate) => {
    app.server.setSecureContext({ cert, key, minVersion: 'TLSv1.2' })
    metrics.expiresAt.set(expiryOf(cert))
  }
  const stopWatching = watchPem(
    files,
    certificate,
    new Conditions(log),
    use,
    settings.certificateCheckMs,
  )
  const address = addressOf(app.server)
  log.info({ event: 'started', address, image: injector.image }, 'injecting')
  const stop = async () => {
    log.info({ event: 'stopping' }, 'stopping')
    stopWatching()
    // A server that is closing does not enforce its timeouts any more.
    const cut = setTimeout(() => app.server.closeAllConnections(), requestTimeoutMs)
    await app.close()
    clearTimeout(cut)
    log.info({ event: 'stopped' }, 'stopped')
  }
  let stopped: Promise<void> | undefined
  return { address, close: () => (stopped ??= stop()) }
}

function createMetrics() {
  const registry = new Registry()
  const registers = [registry]
  collectProcessMetrics(registry)
  return {
    registry,
    reviews: new Counter({
      name: 'fencing_injector_reviews_total',
      help: 'Admission reviews handled, by path and result.',
      labelNames: ['path', 'result'],
      registers,
    }),
    expiresAt: new Gauge({
      name: 'fencing_injector_certificate_expires_seconds',
      help: 'When the current certificate expires, in seconds since 1970.',
      registers,
    }),
  }
}

type Metrics = ReturnType<typeof createMetrics>

const Review = z.looseObject({
  apiVersion: z.literal('admission.k8s.io/v1'),
  kind: z.literal('AdmissionReview'),
  request: z.looseObject({
    uid: z.string().min(1),
    kind: z.looseObject({ kind: z.string() }),
    operation: z.string(),
    subResource: z.string().nullish(),
    namespace: z.string().nullish(),
    name: z.string().nullish(),
    dryRun: z.boolean().nullish(),
    object: z.unknown(),
    oldObject: z.unknown().optional(),
  }),
})
type AdmissionRequest = z.output<typeof Review>['request']

interface AdmissionResult {
  readonly result: 'injected' | 'unchanged' | 'ignored' | 'denied' | 'warned' | 'failed'
  readonly patch?: readonly unknown[]
  readonly warnings?: readonly string[]
  /** Undefined if the object is allowed. */
  readonly refusal?: { readonly code: number; readonly message: string }
}

function addRoutes(app: FastifyInstance, injector: Injector, metrics: Metrics, log: Log): void {
  // The API server sends JSON. Fastify would accept plain text too.
  app.removeContentTypeParser('text/plain')
  app.setErrorHandler((error: Error & { statusCode?: number }, _request, reply) => {
    const status = error.statusCode ?? 500
    if (status >= 500) log.error({ event: 'webhook_failed', err: error }, 'the webhook failed')
    return reply.code(status).send({ error: status >= 500 ? 'see the log' : error.message })
  })
  app.setNotFoundHandler((_request, reply) =>
    reply
      .code(404)
      .send({ error: 'not found; the paths are /mutate, /validate, /healthz and /metrics' }),
  )
  app.get('/healthz', () => ({ status: 'ok' }))
  app.get('/metrics', async (_request, reply) =>
    reply.type(metrics.registry.contentType).send(await metrics.registry.metrics()),
  )

  const review = (
    path: string,
    respond: (request: AdmissionRequest, injector: Injector) => AdmissionResult,
  ) => {
    app.post(path, ({ body }, reply) => {
      if (!fits(Review, body)) {
        return reply.code(400).send({ error: `not an AdmissionReview: ${errorIn(Review, body)}` })
      }
      const { request } = body
      const admission = respondSafely(() => respond(request, injector), log)
      metrics.reviews.inc({ path, result: admission.result })
      logResponse(log, request, admission)
      return reply.send(reviewOf(request.uid, admission))
    })
  }
  review('/mutate', mutate)
  review('/validate', validate)
}

function mutate(request: AdmissionRequest, injector: Injector): AdmissionResult {
  const isNewPod =
    request.kind.kind === 'Pod' && request.operation === 'CREATE' && !request.subResource
  if (!isNewPod) {
    return {
      result: 'ignored',
      warnings: [
        `the injector fences only new Pods, and was called for ${request.operation} of a ${request.kind.kind}; correct the rules of its webhook`,
      ],
    }
  }
  const read = readPod(request.object)
  if ('error' in read) return refused(422, `the Pod cannot be read: ${read.error}`)
  const decision = decide(read.pod, { ...injector, isReinvoked: true })
  switch (decision.kind) {
    case 'ignored':
      return {
        result: 'ignored',
        warnings: decision.warning === undefined ? [] : [decision.warning],
      }
    case 'denied':
      return refused(403, decision.reason)
    case 'injected': {
      const refusal = denialOf(decision)
      if (refusal !== undefined) return refused(403, refusal.reason)
      const warnings = sidecarWarnings(decision.pod)
      return decision.patch.length === 0
        ? { result: 'unchanged', warnings }
        : { result: 'injected', patch: decision.patch, warnings: [decision.warning, ...warnings] }
    }
  }
}

/** Refuses the faults of a workload that `mutate` cannot see in a single Pod. */
function validate(request: AdmissionRequest, injector: Injector): AdmissionResult {
  const [read, old] = [readManifest(request.object), readManifest(request.oldObject)]
  if (!('object' in read)) return { result: 'ignored' }
  const before = 'object' in old ? old.object : undefined
  const { refusals, warnings } = reviewWorkload(read.object, injector, before)
  // Never 409 or 422: with `force`, Flux would delete the workload to create it again.
  if (refusals.length > 0) return refused(403, refusals.join('; '))
  return warnings.length === 0 ? { result: 'ignored' } : { result: 'warned', warnings }
}

function refused(code: number, message: string): AdmissionResult {
  return { result: 'denied', refusal: { code, message } }
}

function respondSafely(respond: () => AdmissionResult, log: Log): AdmissionResult {
  try {
    return respond()
  } catch (error) {
    log.error({ event: 'injection_failed', err: error }, 'unexpected error: refused')
    const message = 'the injector failed, and refuses what it cannot fence; see its log'
    return { result: 'failed', refusal: { code: 500, message } }
  }
}

function reviewOf(uid: string, { patch, warnings = [], refusal }: AdmissionResult): object {
  return {
    apiVersion: 'admission.k8s.io/v1',
    kind: 'AdmissionReview',
    response: {
      uid,
      allowed: refusal === undefined,
      ...(warnings.length > 0 && { warnings: warnings.map((line) => `fencing-proxy: ${line}`) }),
      ...(patch !== undefined && {
        patchType: 'JSONPatch',
        patch: Buffer.from(JSON.stringify(patch)).toString('base64'),
      }),
      ...(refusal !== undefined && {
        status: { code: refusal.code, message: `fencing-proxy: ${refusal.message}` },
      }),
    },
  }
}

/** Logs a review's result, unless the object was ignored without a warning. */
function logResponse(
  log: Log,
  request: AdmissionRequest,
  { result, warnings, refusal }: AdmissionResult,
): void {
  if (result === 'ignored' && (warnings ?? []).length === 0) return
  const read = readManifest(request.object)
  const metadata = 'object' in read ? read.object.metadata : undefined
  const about = {
    event: `admission_${result}`,
    kind: request.kind.kind,
    namespace: request.namespace,
    name: request.name ?? metadata?.name ?? metadata?.generateName,
    dryRun: request.dryRun === true,
  }
  if (refusal === undefined) log.info({ ...about, warnings }, result)
  else log.warn({ ...about, reason: refusal.message }, 'refused')
}
