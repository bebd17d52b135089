/**
 * Mutual TLS between replicas. Each presents its `tls.cert`, as server and as client. Ordinary
 * hostname verification is impossible, because a replica's address is usually an IP that no
 * certificate names.
 */
import { X509Certificate } from 'node:crypto'
import {
  createSecureContext,
  rootCertificates,
  type PeerCertificate,
  type SecureContext,
} from 'node:tls'
import type { ServerTls } from './certificate.ts'

/** The server name (SNI) that a replica sends. It selects `contextForReplicas`. */
export const REPLICA = 'replica.fencing-proxy.invalid'

/**
 * The server context for connections from replicas. It also accepts the server's own certificate as
 * a client certificate, even if `clientCa` has not signed it.
 */
export function contextForReplicas({ cert, key, clientCa }: ServerTls): SecureContext {
  return createSecureContext({
    cert,
    key,
    ca: [trustedAsClient(new X509Certificate(cert)), ...(clientCa === undefined ? [] : [clientCa])],
    // Otherwise only a root certificate can be a trust anchor.
    allowPartialTrustChain: true,
    minVersion: 'TLSv1.2',
  })
}

/**
 * The certificate in OpenSSL's TRUSTED CERTIFICATE format (openssl-x509, -addtrust). This allows
 * client authentication, which many CAs omit from server certificates.
 */
function trustedAsClient({ raw }: X509Certificate): string {
  // In DER: a list of purposes, with clientAuth (RFC 5280, 4.2.1.12) as the only one.
  const purposes = Buffer.from('300c300a06082b06010505070302', 'hex')
  const text = Buffer.concat([raw, purposes]).toString('base64')
  // OpenSSL rejects a trailing empty line.
  const lines = text.replace(/.{1,64}/g, '$&\n')
  return `-----BEGIN TRUSTED CERTIFICATE-----\n${lines}-----END TRUSTED CERTIFICATE-----\n`
}

/**
 * TLS options for connecting to another replica. Its certificate must either be ours, or share a
 * host name with ours and be signed by `clientCa`, a system CA or a CA in our own chain.
 */
export function toReplica({ cert, key, clientCa }: ServerTls) {
  const own = new X509Certificate(cert)
  const ca = [...rootCertificates, cert, ...(clientCa === undefined ? [] : [clientCa])]
  return {
    secureContext: createSecureContext({ cert, key, ca, allowPartialTrustChain: true }),
    servername: REPLICA,
    checkServerIdentity(_: string, { raw }: PeerCertificate) {
      const other = new X509Certificate(raw)
      if (other.fingerprint256 === own.fingerprint256 || shareHost(own, other)) return undefined
      return new Error('its certificate names none of the hosts that tls.cert names here')
    },
  }
}

function shareHost(own: X509Certificate, other: X509Certificate): boolean {
  const names = [...(own.subjectAltName ?? '').matchAll(/DNS:([^\s,"]+)/g)]
  return names.some(
    // A shared `localhost` does not identify a replica. A wildcard is tested with an arbitrary
    // label.
    ([, name = '']) =>
      name !== 'localhost' && other.checkHost(name.replace('*', 'any')) !== undefined,
  )
}
