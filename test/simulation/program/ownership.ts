/** How a worker becomes the owner of a scope: with a token from elsewhere, or with the proxy's lease. */
import { parseDuration } from '../../../src/base/duration.ts'
import { formatToken, joinToken, parseToken, type Token } from '../../../src/model/token.ts'
import type { Grant } from '../../../src/core/lease/schemas.ts'
import type { Ownership } from './checker.ts'
import type { Call, Response } from './client.ts'
import { send, type Sending } from './requests.ts'
import { promisedMs, SCOPES, type Scope } from './settings.ts'
import type { Simulation } from './simulation.ts'

export function nextExternal(simulation: Simulation, scope: Scope, step = 1n): Ownership {
  const { tokens, checker, machine } = simulation
  const counter = tokens.hasOneCounter ? SCOPES[0] : scope
  const number = (tokens.last.get(counter) ?? 0n) + step
  if (step === 1n) tokens.last.set(counter, number)
  const token = joinToken(tokens.generation, number)
  checker.issued(scope, token)
  const text = formatToken(token)
  const times = { askedAt: machine.now, leastTtlMs: 0, unconfirmedTtlMs: 0, validUntil: 0 }
  return { name: text, scope, token, text, ...times }
}

export interface Terms extends Sending {
  readonly ttl?: string | undefined
  readonly wait?: string
  /** The `Prefer` header, which limits the wait for older writes. */
  readonly prefer?: string
  readonly retrySecret?: string | undefined
  /** The name and the time of the first attempt, if this is another. */
  readonly first?: { readonly name: string; readonly askedAt: number }
}

/** A request that waits neither for a holder nor for older writes. */
export const TRY = { wait: '0s', prefer: 'wait=0' } as const

/** Returns the response if no lease was granted. */
export async function acquire(
  simulation: Simulation,
  scope: Scope,
  terms: Terms,
): Promise<Ownership | Response> {
  const { machine, trace, checker } = simulation
  const { ttl, wait, prefer, retrySecret } = terms
  const sentAt = machine.now
  const { name, askedAt } = terms.first ?? { name: simulation.name('lease'), askedAt: sentAt }
  const request = json(
    'POST /_fencing/leases',
    { scope, ttl, wait, retrySecret },
    { Prefer: prefer },
  )
  const what = `acquires ${scope} (ttl ${ttl}, wait ${wait}${prefer === undefined ? '' : `, prefers ${prefer}`})`
  const response = await send(simulation, name, what, request, terms)
  if (response.status !== 201) return response
  const grant = JSON.parse(response.body) as Grant
  const token = parseToken(grant.number) as Token
  const leastTtlMs = msOf(grant.ttl)
  const validUntil = sentAt + promisedMs(simulation.fixed, leastTtlMs)
  const times = { askedAt, leastTtlMs, unconfirmedTtlMs: Infinity, validUntil }
  const lease = { name, scope, token, text: grant.token, lease: grant.lease, ...times }
  trace.note(name, `has the token ${grant.number}`)
  checker.granted(lease)
  return lease
}

/** Longer than any TTL and any wait together. */
const STUCK_MS = 120_000

/** Tries until it has the lease. */
export async function acquireSurely(
  simulation: Simulation,
  scope: Scope,
  ttl: string,
): Promise<Ownership> {
  const { machine, trace } = simulation
  const deadline = machine.now + STUCK_MS
  for (;;) {
    const first = { name: simulation.name('lease'), askedAt: machine.now }
    const lease = await acquire(simulation, scope, { first, ttl, wait: '2s' })
    if ('token' in lease) return lease
    trace.check(6, machine.now < deadline, `${scope} is never granted`, first.name)
    await machine.sleep(250)
  }
}

export async function renew(simulation: Simulation, lease: Ownership, ttl?: string): Promise<void> {
  const sentAt = simulation.machine.now
  const askedMs = ttl === undefined ? Infinity : msOf(ttl)
  // The TTL may become shorter before a response arrives.
  lease.leastTtlMs = Math.min(lease.leastTtlMs, askedMs)
  lease.validUntil = Math.min(lease.validUntil, sentAt + lease.leastTtlMs)
  const request = json(`POST /_fencing/leases/${lease.lease}/renew`, { ttl })
  const response = await send(simulation, lease.name, `renews (ttl ${ttl})`, request)
  if (response.status === 200) {
    if (ttl !== undefined) lease.leastTtlMs = Math.min(askedMs, lease.unconfirmedTtlMs)
    lease.validUntil = sentAt + promisedMs(simulation.fixed, lease.leastTtlMs)
  } else lease.unconfirmedTtlMs = Math.min(lease.unconfirmedTtlMs, askedMs)
  if (response.status === 410) simulation.checker.renewalRefused(lease)
}

/** Returns the status, if there is a lease. */
export async function release(simulation: Simulation, lease: Ownership, sending?: Sending) {
  if (lease.lease === undefined) return undefined
  lease.validUntil = 0
  const request = { line: `DELETE /_fencing/leases/${lease.lease}` }
  return (await send(simulation, lease.name, 'releases', request, sending)).status
}

export function json(line: string, body: object, more: Call['headers'] = {}) {
  return {
    line,
    headers: { 'Content-Type': 'application/json', ...more },
    body: JSON.stringify(body),
  }
}

const msOf = (duration: string) => parseDuration(duration) as number
