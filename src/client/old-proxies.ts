/**
 * Parses the error messages of old proxies, whose responses lack a field with the same information.
 * No other code in the client depends on the proxy's wording. test/system/compat/clients.test.ts
 * runs this against the releases.
 */
import { LeaseRequestError } from './errors.ts'

/** The messages with which releases that do not support `retrySecret` refuse it. */
const UNKNOWN_SECRET = [
  // The first build of 0.1.0
  'body must NOT have additional properties, and has "retrySecret".',
  // The second build of 0.1.0
  'The body has "retrySecret", which is unknown.',
]

export function refusesRetrySecret(error: unknown): boolean {
  return error instanceof LeaseRequestError && UNKNOWN_SECRET.includes(error.problem.detail ?? '')
}

/** Up to 0.2.0, a 409 names the holder only in its `detail`. */
export function findHolder(detail: string): string | undefined {
  return /^Held by (.+) for another \d+ s, unless renewed\./.exec(detail)?.[1]
}
