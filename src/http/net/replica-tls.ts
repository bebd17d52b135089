/**
 * How replicas know each other over TLS, when one passes requests for leases on to another. Each shows
 * its `tls.cert`, whether it is the server or the client. The other one cannot look for a name in it as
 * clients do, because the address at which it reaches a replica is usually an IP that no certificate
 * names.
 */
import { X509Certificate } from 'node:crypto'
import {
  createSecureContext,
  rootCertificates,
  type PeerCertificate,
  type SecureContext,
} from 'node:tls'
import type { ServerTls } from './certificate.ts'

/** The server name that a replica asks for. A server needs another context for replicas. */
export const REPLICA = 'replica.fencing-proxy.invalid'

/**
 * For a server that wants certificates of its clients. A replica may also show the server's own one,
 * which the authority for clients need not have signed.
 */
export function contextForReplicas({ cert, key, clientCa }: ServerTls): SecureContext {
  return createSecureContext({
    cert,
    key,
    ca: [trustedAsClient(new X509Certificate(cert)), ...(clientCa === undefined ? [] : [clientCa])],
    // Otherwise only the certificate of an authority can be trusted.
    allowPartialTrustChain: true,
    minVersion: 'TLSv1.2',
  })
}

/**
 * The certificate in OpenSSL's form for those that are trusted for a purpose. Many authorities sign
 * servers' certificates that clients must not use, and this permits it (openssl-x509, -addtrust).
 */
function trustedAsClient({ raw }: X509Certificate): string {
  // In DER: a list of purposes, with clientAuth (RFC 5280, 4.2.1.12) as the only one.
  const purposes = Buffer.from('300c300a06082b06010505070302', 'hex')
  const text = Buffer.concat([raw, purposes]).toString('base64')
  // OpenSSL takes no empty line at the end.
  const lines = text.replace(/.{1,64}/g, '$&\n')
  return `-----BEGIN TRUSTED CERTIFICATE-----\n${lines}-----END TRUSTED CERTIFICATE-----\n`
}

/**
 * For a connection to another replica. Its certificate has to be the same as ours. Or it names a host
 * that ours names, and is signed by an authority of clients, of the system, or of our own certificate.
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
    // Every machine is localhost. A wildcard stands for any of its names.
    ([, name = '']) =>
      name !== 'localhost' && other.checkHost(name.replace('*', 'any')) !== undefined,
  )
}
