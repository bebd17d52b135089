/**
 * Raises a condition while TLS handshakes fail because of the clients' certificates, and no write
 * works. These connections never become writes, so no route's record shows them.
 */
import { UNKNOWN_CA } from '../base/errors.ts'
import { ALREADY_LOGGED, type Conditions } from '../model/conditions.ts'
import { NIGHTLY_MS } from '../base/duration.ts'
import { groupBy } from '../base/lists.ts'
import { FAILED_HANDSHAKES, NO_CERTIFICATE, type Records } from './records/types.ts'

/**
 * Raises or clears the condition. Its `since` is the time of the first failed handshake, so that
 * `judgeConditions` can drop it after a later successful write at any replica.
 */
export function checkClientCertificates(
  { handshakes, routes }: Records,
  conditions: Conditions,
  now: number,
): void {
  conditions.clear('clientCertificatesRefused')
  const failed = handshakes.filter(({ at }) => routes.every((one) => one.lastSuccessAt <= at))
  const times = failed.map(({ at }) => at)
  if (failed.length < FAILED_HANDSHAKES || now - Math.max(...times) >= NIGHTLY_MS) return
  const causes = groupBy(failed, ({ code }) => code).map(
    (same) => `${same.length} ${describeCause(same[0].code)}`,
  )
  const message = `Of the last ${failed.length} such connections, ${causes.join(', and ')}. No write has worked since.`
  const details = { since: Math.min(...times), write: ALREADY_LOGGED }
  conditions.raise('clientCertificatesRefused', { event: 'handshake_failed' }, message, details)
}

function describeCause(code: string): string {
  if (code === NO_CERTIFICATE) return 'had no certificate'
  if (code === 'CERT_HAS_EXPIRED') return 'had an expired certificate or CA'
  return `had a certificate ${UNKNOWN_CA.test(code) ? 'from an unknown CA' : 'that was refused'} (${code})`
}
