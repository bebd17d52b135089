/** Validates the parts of a lease request that its JSON schema cannot check. */
import type { FastifyRequest } from 'fastify'
import { formatDuration, parseDuration } from '../../base/duration.ts'
import { parsePreferredWaitMs } from '../../http/headers.ts'
import { MAX_SCOPE_BYTES } from '../routing/scope.ts'
import type { LeaseEndpointSettings } from './dependencies.ts'
import type { AcquireBody, RenewBody } from './schemas.ts'

interface InvalidTerms {
  readonly error: string
}

interface ValidTerms {
  readonly scope: string
  readonly holder: string
  readonly ttlMs: number
  readonly waitMs: number
  readonly retrySecret: string | undefined
}

/** Reads the body of an acquire. */
export function termsOf(
  body: AcquireBody,
  holder: string,
  settings: LeaseEndpointSettings,
): ValidTerms | InvalidTerms {
  const ttlMs = ttlOf(body, settings) ?? settings.defaultTtlMs
  if (typeof ttlMs === 'object') return ttlMs
  const waitMs = durationOf('wait', body.wait ?? '0s', 0, settings.maxTtlMs)
  if (typeof waitMs === 'object') return waitMs
  if (![body.scope, body.holder ?? '', holder].every(isText)) {
    return { error: 'scope and holder must be well-formed Unicode without control characters.' }
  }
  const scope = body.scope.normalize('NFC')
  if (Buffer.byteLength(scope) > MAX_SCOPE_BYTES) {
    const error = `scope must not be longer than ${MAX_SCOPE_BYTES} bytes: no route makes a longer one.`
    return { error }
  }
  return { scope, holder, ttlMs, waitMs, retrySecret: body.retrySecret ?? undefined }
}

/** How long a valid acquire is willing to wait for older writes. Infinity without `Prefer: wait`. */
export function limitMsOf({ headers, body }: FastifyRequest): number {
  const waitMs = parseDuration((body as AcquireBody).wait ?? '0s') ?? 0
  return Math.max(parsePreferredWaitMs(headers['prefer']), waitMs)
}

/** The TTL that a request asks for, in ms. */
export function ttlOf(
  { ttl, done }: RenewBody,
  { minTtlMs, maxTtlMs }: LeaseEndpointSettings,
): number | InvalidTerms | undefined {
  // `minTtl` leaves time for renewals, which a done record does not need.
  const minMs = done === true ? 1 : minTtlMs
  return typeof ttl === 'string' ? durationOf('ttl', ttl, minMs, maxTtlMs) : undefined
}

function durationOf(
  key: string,
  text: string,
  minMs: number,
  maxMs: number,
): number | InvalidTerms {
  const ms = parseDuration(text)
  if (ms !== undefined && ms >= minMs && ms <= maxMs) return ms
  const range = `from ${formatDuration(minMs)} to ${formatDuration(maxMs)}`
  const readings = ms === undefined && /^[\d.]+$/.test(text) ? [`${text}s`, `${text}ms`] : []
  const valid = readings.filter((each) => typeof durationOf(key, each, minMs, maxMs) === 'number')
  if (valid.length === 0) return { error: `${key} must be a duration such as 15s, ${range}.` }
  return {
    error: `${key} must be a duration such as 15s, with a unit. Write "${valid.join('" or "')}".`,
  }
}

/**
 * Converts a numeric `ttl` or `wait` to a string before the schema is checked. Then 0 is a valid
 * duration, and the error for another number can advise the client to add a unit.
 */
export function quoteDurations(body: unknown): void {
  if (typeof body !== 'object' || body === null) return
  for (const key of ['ttl', 'wait']) {
    const value: unknown = Reflect.get(body, key)
    if (typeof value === 'number') Reflect.set(body, key, value.toString())
  }
}

function isText(text: string): boolean {
  return text.isWellFormed() && !/\p{Cc}/u.test(text)
}
