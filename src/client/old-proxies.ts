/**
 * Reads the messages of released proxies, where their responses lack a field. No other code reads the proxy's
 * English. test/system/compat/clients.test.ts runs this against the releases.
 */
import { LeaseRequestError } from './errors.ts'

/** How the releases without `retrySecret` refuse it. */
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
