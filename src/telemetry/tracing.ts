/**
 * Exports OpenTelemetry spans: one for each request, and one for each wait of a write. This file is
 * loaded only if a collector is configured.
 *
 * No request waits for the collector. While it is unavailable, spans are lost after about 15 s: a
 * batch waits for up to 5 s, and its export is retried for up to 10 s. A full queue drops spans.
 */
import type { IncomingMessage, ServerResponse } from 'node:http'
import {
  ROOT_CONTEXT,
  SpanKind,
  SpanStatusCode,
  TraceFlags,
  trace,
  type Span,
} from '@opentelemetry/api'
import { OTLPTraceExporter as JsonExporter } from '@opentelemetry/exporter-trace-otlp-http'
import { OTLPTraceExporter as ProtobufExporter } from '@opentelemetry/exporter-trace-otlp-proto'
import {
  defaultResource,
  detectResources,
  envDetector,
  resourceFromAttributes,
} from '@opentelemetry/resources'
import { BasicTracerProvider, BatchSpanProcessor } from '@opentelemetry/sdk-trace-base'
import type { WriteInfo } from '../model/sender.ts'
import { isTls } from '../http/net/drop.ts'
import type { Collector } from './collector.ts'
import type { ThrottledLog } from './throttled-log.ts'
import { readablePath } from '../http/target.ts'
import { parentOf, replaceTrace } from '../http/trace.ts'
import type { Conditions } from '../model/conditions.ts'
import { codeOf } from '../base/errors.ts'
import { formatToken } from '../model/token.ts'

export class Tracing {
  readonly #provider: BasicTracerProvider
  readonly #spans = new WeakMap<IncomingMessage, Span>()

  constructor({ otlp, url, protocol }: Collector, conditions: Conditions, refusals: ThrottledLog) {
    const exporter =
      protocol === 'http/json' ? new JsonExporter({ url }) : new ProtobufExporter({ url })
    this.#provider = new BasicTracerProvider({
      resource: defaultResource()
        .merge(resourceFromAttributes({ 'service.name': 'fencing-proxy' }))
        .merge(detectResources({ detectors: [envDetector] })),
      spanProcessors: [
        new BatchSpanProcessor({
          export(spans, done) {
            exporter.export(spans, (result) => {
              if (result.error === undefined) conditions.clear('tracesLost')
              else {
                const line = { event: 'telemetry_failed', otlp, err: result.error }
                const message = 'the collector did not accept spans, and they are lost'
                conditions.raise('tracesLost', line, message, {
                  cause: `${message} (${result.error.message || codeOf(result.error)})`,
                  write: refusals.warn.bind(refusals),
                })
              }
              done(result)
            })
          },
          shutdown: () => exporter.shutdown(),
        }),
      ],
    })
  }

  /**
   * Starts a request's span, and puts it into the request's trace headers in place of the client's
   * span. The upstream's spans then become its children, and the log shows its trace id.
   */
  begin(req: IncomingMessage): void {
    const parent = parentOf(req)
    const context = parent && trace.setSpanContext(ROOT_CONTEXT, { ...parent, isRemote: true })
    const method = methodOf(req)
    const span = this.#tracer.startSpan(
      method ?? 'HTTP',
      {
        kind: SpanKind.SERVER,
        attributes: {
          'http.request.method': method ?? '_OTHER',
          'url.scheme': isTls(req.socket) ? 'https' : 'http',
          'network.protocol.version': req.httpVersion,
        },
      },
      context ?? ROOT_CONTEXT,
    )
    this.#spans.set(req, span)
    const { traceId, spanId, traceFlags } = span.spanContext()
    // Only the creator of a trace id may set the random flag.
    const flags = (traceFlags & TraceFlags.SAMPLED) | ((parent?.traceFlags ?? 0) & RANDOM)
    const header = `00-${traceId}-${spanId}-${flags.toString(16).padStart(2, '0')}`
    replaceTrace(req, header, parent !== undefined)
  }

  recordResult(
    req: IncomingMessage,
    { route, scope, token, parts }: WriteInfo,
    result: string,
  ): void {
    const span = this.#spans.get(req)
    if (span === undefined) return
    span.setAttribute('fencing.result', result)
    if (scope !== undefined) span.setAttribute('fencing.scope', scope)
    const scopes = parts?.map((part) => part.scope)
    if (scopes !== undefined) span.setAttribute('fencing.scopes', scopes)
    if (token !== undefined) span.setAttribute('fencing.token', formatToken(token))
    // As in the log, omit the paths that may contain a lease id.
    if (result !== 'lease' && result !== 'refused')
      span.setAttribute('url.path', readablePath(req.url ?? ''))
    if (route === 'none') return
    span.setAttribute('http.route', route)
    span.updateName(`${methodOf(req) ?? 'HTTP'} ${route}`)
  }

  /** Starts the span of a wait. Returns a function that ends it. */
  wait(req: IncomingMessage, where: 'commit' | 'barrier'): () => void {
    const parent = this.#spans.get(req)
    if (parent === undefined) return () => undefined
    const span = this.#tracer.startSpan(where, {}, trace.setSpan(ROOT_CONTEXT, parent))
    return () => span.end()
  }

  /** Ends the span of a request, if it has not ended. */
  end(req: IncomingMessage, { headersSent, statusCode }: ServerResponse): void {
    const span = this.#spans.get(req)
    if (span === undefined) return
    this.#spans.delete(req)
    if (headersSent) {
      span.setAttribute('http.response.status_code', statusCode)
      if (statusCode >= 500) {
        span.setAttribute('error.type', statusCode.toString())
        span.setStatus({ code: SpanStatusCode.ERROR })
      }
    }
    span.end()
  }

  /** Flushes pending spans. May take seconds if the collector does not respond. */
  async stop(): Promise<void> {
    // `shutdown` rejects if spans are lost. That failure has already been logged.
    await this.#provider.shutdown().catch(() => undefined)
  }

  get #tracer() {
    return this.#provider.getTracer('fencing-proxy')
  }
}

/** The W3C random trace id flag, which the OpenTelemetry API does not define yet. */
const RANDOM = 2

/** The method, if it is a standard one. Others would make the cardinality unbounded. */
function methodOf({ method = '' }: IncomingMessage): string | undefined {
  return KNOWN_METHODS.has(method) ? method : undefined
}

const KNOWN_METHODS = new Set([
  'CONNECT',
  'DELETE',
  'GET',
  'HEAD',
  'OPTIONS',
  'PATCH',
  'POST',
  'PUT',
  'TRACE',
])
