/**
 * Raises a condition while connections fail on their clients' certificates, and no write works. These connections never
 * become writes, so no route shows them.
 */
import { ALREADY_LOGGED, type Conditions } from '../base/conditions.ts'
import { NIGHTLY_MS } from '../base/duration.ts'
import { groupBy, maxBy } from '../base/lists.ts'
import { FAILED_HANDSHAKES, NO_CERTIFICATE, type Records } from './records/types.ts'

const CAUSES = {
  clientCertificateExpired: 'had one that has expired, or whose CA has expired',
  clientCertificateMissing: 'had none',
  clientCertificateUntrusted: 'had one from a CA that is not in tls.clientCa',
  clientCertificateRefused: 'had one that was refused',
} as const

type Cause = keyof typeof CAUSES

/** By OpenSSL's code. */
const KNOWN: ReadonlyMap<string, Cause> = new Map([
  ['CERT_HAS_EXPIRED', 'clientCertificateExpired'],
  [NO_CERTIFICATE, 'clientCertificateMissing'],
  ['DEPTH_ZERO_SELF_SIGNED_CERT', 'clientCertificateUntrusted'],
  ['SELF_SIGNED_CERT_IN_CHAIN', 'clientCertificateUntrusted'],
  ['UNABLE_TO_GET_ISSUER_CERT', 'clientCertificateUntrusted'],
  ['UNABLE_TO_GET_ISSUER_CERT_LOCALLY', 'clientCertificateUntrusted'],
  ['UNABLE_TO_VERIFY_LEAF_SIGNATURE', 'clientCertificateUntrusted'],
])

/** The condition begins with the first of the failed handshakes, so a later success at any replica ends it. */
export function checkClientCertificates(
  { handshakes = [], routes }: Records,
  conditions: Conditions,
  now: number,
): void {
  for (const code of Object.keys(CAUSES) as Cause[]) conditions.clear(code)
  const failed = handshakes.filter(({ at }) => routes.every((one) => one.lastSuccessAt <= at))
  const [first, last] = [failed[0], failed.at(-1)]
  if (first === undefined || last === undefined) return
  if (failed.length < FAILED_HANDSHAKES || now - last.at >= NIGHTLY_MS) return
  // Scanners send no certificate, so any other cause says more about the workers.
  const alike = maxBy(
    groupBy(failed, ({ code }) => code),
    (same) => (same[0].code === NO_CERTIFICATE ? 0 : same.length),
  )
  if (alike === undefined) return
  const [{ code }] = alike
  const cause = KNOWN.get(code) ?? 'clientCertificateRefused'
  const message = `Of the last ${failed.length} connections that failed on their certificates, ${alike.length} ${CAUSES[cause]} (${code}). No write has worked since.`
  const details = { since: first.at, write: ALREADY_LOGGED }
  conditions.raise(cause, { event: 'handshake_failed' }, message, details)
}
