/**
 * Lease ids. Every id ends with random characters, so no two leases have the same id.
 *
 * If the request has a `retrySecret`, the id begins with a *retry tag*: a hash of the secret. The
 * id is stored, so any later leader recognizes a replay of that request.
 */
import { createHash, randomBytes } from 'node:crypto'

/** The length of an id's random part, in base64url characters. */
const RANDOM_LENGTH = 24

export function newLeaseId(retrySecret: string | undefined): string {
  const random = randomBytes((RANDOM_LENGTH * 3) / 4).toString('base64url')
  if (retrySecret === undefined) return random
  return createHash('sha256').update(retrySecret).digest().toString('base64url', 0, 18) + random
}

export function hasRetryTag(id: string): boolean {
  return id.length > RANDOM_LENGTH
}

/**
 * Whether both ids come from the same secret. The comparison need not take constant time, because
 * its timing reveals at most a part of the secret's hash.
 */
export function haveSameRetryTag(a: string, b: string): boolean {
  return hasRetryTag(a) && a.slice(0, -RANDOM_LENGTH) === b.slice(0, -RANDOM_LENGTH)
}

/**
 * Ends the stored id of a done record. No id contains a dot, and no client chooses an id. So the
 * stores need no new format, and 2.0.0 reads the record as a lease that nobody renews.
 */
const DONE = '.done'

export function storedIdOf(id: string, isDone: boolean): string {
  return isDone ? id + DONE : id
}

export function parseStoredId(stored: string): { id: string; isDone: boolean } {
  const isDone = stored.endsWith(DONE)
  return { id: isDone ? stored.slice(0, -DONE.length) : stored, isDone }
}
