import assert from 'node:assert/strict'
import { problem, request, type HttpResponse, type Ask } from '../request.ts'

/** The requests that workers send to the lease service. */

export interface Leased {
  readonly lease: string
  readonly scope: string
  /** With its seal. */
  readonly token: string
  readonly number: string
  readonly ttl: string
}

const JSON_BODY = { 'Content-Type': 'application/json' }

export function acquire(port: number, body: unknown, ask: Ask = {}): Promise<HttpResponse> {
  const text = typeof body === 'string' ? body : JSON.stringify(body)
  return request(port, {
    method: 'POST',
    path: '/_fencing/leases',
    headers: JSON_BODY,
    body: text,
    ...ask,
  })
}

/** Acquires a lease, and fails if it is not granted. */
export async function leased(port: number, body: Record<string, unknown>): Promise<Leased> {
  const response = await acquire(port, body)
  assert.equal(response.status, 201, response.body)
  return JSON.parse(response.body) as Leased
}

/** A token without its seal, as the upstream gets it. */
export function numberOf(token: string): string {
  return token.replace(/~.*/s, '')
}

export function renew(port: number, lease: string, ask: Ask = {}): Promise<HttpResponse> {
  return request(port, { method: 'POST', path: `/_fencing/leases/${lease}/renew`, ...ask })
}

/** Makes a lease a done record, and fails if that is refused. */
export async function finish(port: number, lease: string, ttl: string): Promise<void> {
  const body = JSON.stringify({ ttl, done: true })
  assert.match((await renew(port, lease, { headers: JSON_BODY, body })).body, /"done":true/)
}

export function release(port: number, lease: string, ask: Ask = {}): Promise<HttpResponse> {
  return request(port, { method: 'DELETE', path: `/_fencing/leases/${lease}`, ...ask })
}

export function lookUp(port: number, scope: string): Promise<HttpResponse> {
  return request(port, { path: `/_fencing/leases?scope=${encodeURIComponent(scope)}` })
}

export function isProblem(
  response: HttpResponse,
  status: number,
  name: string,
): Record<string, unknown> {
  assert.equal(response.status, status, response.body)
  const told = problem(response)
  assert.equal(told['type'], `urn:fencing-proxy:problem:${name}`)
  assert.equal(told['status'], status)
  assert.equal(told['requestId'], response.headers['x-request-id'])
  return told
}

/** The bytes of a request to acquire a lease. */
export function acquireBytes(body: Record<string, unknown>, ...lines: string[]): string {
  const text = JSON.stringify(body)
  const head = [
    'POST /_fencing/leases HTTP/1.1',
    'Host: api',
    'Content-Type: application/json',
    `Content-Length: ${Buffer.byteLength(text)}`,
    ...lines,
  ]
  return `${head.join('\r\n')}\r\n\r\n${text}`
}
