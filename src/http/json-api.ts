/**
 * Request parsing for the lease API and the admin API. Both tell the client about input that they
 * refuse or ignore.
 */
import { isUtf8 } from 'node:buffer'
import type { FastifyInstance, FastifyRequest, FastifySchemaValidationError } from 'fastify'
import type { Log } from '../base/log.ts'
import { decodeText } from '../base/text-file.ts'
import { dropUnknownKeys, noteIgnored, reportIgnored } from './ignored-input.ts'

/** The JSON Schema of a body or a query. Unknown keys are errors. */
export function objectSchema<const P extends Record<string, object>>(
  properties: P,
  required: readonly (keyof P & string)[] = [],
) {
  return { type: 'object', additionalProperties: false, required, properties } as const
}

/** Like `objectSchema`, but unknown keys are ignored and reported. See `ignored-input.ts`. */
export function openSchema<const P extends Record<string, object>>(
  properties: P,
  required: readonly (keyof P & string)[] = [],
) {
  return { ...objectSchema(properties, required), additionalProperties: true } as const
}

export const NO_INPUT = objectSchema({})

export const SEND_JSON = 'Send it as JSON, with Content-Type: application/json'

/**
 * Makes `app` read JSON bodies. A missing or empty body counts as `{}`. Other media types are
 * refused even if they contain JSON, because any web page can send those without a CORS preflight.
 */
export function acceptJson(app: FastifyInstance, log: Log): void {
  app.removeAllContentTypeParsers()
  app.addContentTypeParser<Buffer>('*', { parseAs: 'buffer' }, (request, bytes, done) => {
    const body = bytes.length === 0 ? undefined : parseBody(request, bytes)
    if (body instanceof Error) done(body)
    else done(null, body)
  })
  app.addHook('preValidation', (request, _reply, done) => {
    const { method, headers } = request
    const isRead = method === 'GET' || method === 'HEAD'
    const hasBody = Number(headers['content-length']) > 0 || 'transfer-encoding' in headers
    if (!isRead) request.body ??= {}
    else if (hasBody) noteIgnored(request, '(body)')
    dropUnknownKeys(request)
    done()
  })
  reportIgnored(app, log)
}

/** Returns the value, or an `Error`. */
function parseBody(request: FastifyRequest, bytes: Buffer): unknown {
  const contentType = request.headers['content-type'] ?? ''
  if (!/^application\/json\s*(;|$)/i.test(contentType)) {
    return invalid(SEND_JSON, 415)
  }
  try {
    const text = decodeText(bytes, { fatal: false })
    const value = JSON.parse(text) as { scope?: unknown } | null
    // Replacement characters do no harm in a holder's name, but could give two scopes the same
    // name.
    if (typeof value?.scope === 'string' && value.scope.includes('\uFFFD') && !isUtf8(bytes))
      return invalid('scope is not valid UTF-8')
    const key = repeatedKey(text)
    if (key !== undefined) noteIgnored(request, key)
    return value
  } catch {
    return invalid('The body is not JSON')
  }
}

/**
 * Returns the first repeated key, because `JSON.parse` silently keeps only its last value. Ignores
 * nesting, because no known key is nested.
 */
function repeatedKey(json: string): string | undefined {
  const keys = new Set<string>()
  for (const [, literal = '', colon] of json.matchAll(/("(?:[^"\\]|\\.)*")\s*(:)?/g)) {
    if (colon === undefined) continue
    const key = JSON.parse(literal) as string
    if (keys.has(key)) return key
    keys.add(key)
  }
  return undefined
}

/** Fastify passes such an error to the error handler, which responds with its status. */
export function invalid(message: string, statusCode = 400): Error {
  return Object.assign(new Error(message), { statusCode })
}

/** Describes the first schema violation in a request. */
export function schemaError([first]: FastifySchemaValidationError[], where: string): Error {
  const { keyword = '', instancePath = '', message = 'is invalid', params = {} } = first ?? {}
  const whole = where === 'body' ? 'The body' : 'The query'
  const subject = instancePath === '' ? whole : instancePath.slice(1)
  const inBody = instancePath === '' ? 'must be a JSON object' : 'must be a string, in quotes'
  const messages: Readonly<Record<string, string>> = {
    additionalProperties: `has ${JSON.stringify(params['additionalProperty'])}, which is unknown`,
    required: `lacks ${JSON.stringify(params['missingProperty'])}`,
    minLength: 'must not be empty',
    maxLength: 'is too long',
    enum: `must be one of ${[params['allowedValues']].flat().join(', ')}`,
    type: where === 'body' ? inBody : `must be one ${String(params['type'])}`,
  }
  return new Error(`${subject} ${messages[keyword] ?? message}`)
}
