import { POD_IPS_VARIABLE } from '../../../config/pod-addresses.ts'
import type { ForwardSettings } from './exchange.ts'

/** Error messages that tell an operator why an upstream connection failed. */

const UNTRUSTED =
  "the upstream's certificate comes from an authority that is not trusted: give the authority's certificate as upstream.tls.ca"

const NO_TLS = 'the upstream does not speak TLS there: begin upstream.url with http://'

const CLOSED_HANDSHAKE =
  'the upstream closed the connection during the TLS handshake: check that it is running, and offers TLS 1.2 or later on that port'

const FAILED_HANDSHAKE =
  "the TLS handshake failed: look for the reason in the upstream's log, or try it with openssl s_client"

const OR_BRIDGE = 'or put a TLS proxy such as stunnel in between'

const OLD_TLS = `the upstream offers only TLS versions before 1.2, which the proxy does not accept: enable TLS 1.2 there, ${OR_BRIDGE}`

const WEAK_TLS = `the upstream uses a key or signature that is too weak: give it keys of at least 2,048 bits and signatures with SHA-256, ${OR_BRIDGE}`

/** The explanations, by Node or OpenSSL error code. */
const REASONS: Readonly<Record<string, string>> = {
  ENOTFOUND: 'no address is known for the name in upstream.url',
  DEPTH_ZERO_SELF_SIGNED_CERT:
    "the upstream's certificate is self-signed: give it as upstream.tls.ca",
  SELF_SIGNED_CERT_IN_CHAIN: UNTRUSTED,
  UNABLE_TO_GET_ISSUER_CERT: UNTRUSTED,
  UNABLE_TO_GET_ISSUER_CERT_LOCALLY: UNTRUSTED,
  UNABLE_TO_VERIFY_LEAF_SIGNATURE: UNTRUSTED,
  CERT_HAS_EXPIRED:
    "the upstream's certificate has expired, or that of its authority has: renew it, and let the upstream load it",
  CERT_NOT_YET_VALID:
    "the upstream's certificate is not valid yet: check the clocks of both machines",
  ERR_TLS_CERT_ALTNAME_INVALID:
    "the upstream's certificate is for another name: set upstream.tls.serverName to a name that it has",
  ERR_SSL_WRONG_VERSION_NUMBER: NO_TLS,
  ERR_SSL_PACKET_LENGTH_TOO_LONG: NO_TLS,
  // An old server either sends an alert, or responds with its own version.
  ERR_SSL_TLSV1_ALERT_PROTOCOL_VERSION: OLD_TLS,
  ERR_SSL_UNSUPPORTED_PROTOCOL: OLD_TLS,
  ERR_SSL_UNSAFE_LEGACY_RENEGOTIATION_DISABLED: `the upstream lacks secure TLS renegotiation (RFC 5746): update its TLS library, ${OR_BRIDGE}`,
  ERR_SSL_DH_KEY_TOO_SMALL: WEAK_TLS,
  ERR_SSL_WRONG_SIGNATURE_TYPE: WEAK_TLS,
  ERR_SSL_LEGACY_SIGALG_DISALLOWED_OR_UNSUPPORTED: WEAK_TLS,
  ERR_SSL_TLSV1_ALERT_NO_APPLICATION_PROTOCOL:
    'the upstream does not offer HTTP/1.1, and the proxy speaks no other version: enable HTTP/1.1 there',
  ERR_SSL_TLSV1_UNRECOGNIZED_NAME:
    'the upstream does not serve the name that the proxy asks for: set upstream.tls.serverName to one that it serves',
}

/** Matches the TLS alerts with which the upstream rejects or requires a client certificate. */
const CERTIFICATE_ALERT =
  /_ALERT_(?:(?:BAD|UNSUPPORTED)_CERTIFICATE|CERTIFICATE_(?:REQUIRED|REVOKED|EXPIRED|UNKNOWN)|UNKNOWN_CA)$/

/** Wraps a connection error with its cause and fix. */
export function explainUnreachable(error: NodeJS.ErrnoException, settings: ForwardSettings): Error {
  const { code = '', message } = error
  const reason = reasonOf(error, settings)
  // OpenSSL's messages contain memory addresses and source lines. Some of Node's are empty.
  const original = message === '' || code.startsWith('ERR_SSL_') ? code : message
  const explained = reason === undefined ? original : `${reason} (${original})`
  // Keep the name and the code, because the log shows them and users' alerts may match them.
  return Object.assign(new Error(explained, { cause: error }), {
    name: error.name,
    code: error.code,
  })
}

/**
 * Explains `error` if the upstream rejected the proxy's client certificate, or required one. With
 * TLS 1.3, that alert arrives only after the request was sent. The handshake failed, so the
 * upstream has not processed the request.
 */
export function explainTlsRejection(
  error: NodeJS.ErrnoException,
  settings: ForwardSettings,
): Error | undefined {
  return CERTIFICATE_ALERT.test(error.code ?? '') ? explainUnreachable(error, settings) : undefined
}

function reasonOf(
  { code = '', message, syscall }: NodeJS.ErrnoException,
  { url, socketPath, tls }: ForwardSettings,
): string | undefined {
  const aboutCertificate =
    tls?.cert === undefined
      ? 'requires a client certificate: give one as upstream.tls.cert, with its key'
      : 'does not accept the certificate in upstream.tls.cert: it may have expired, or come from an authority that the upstream does not trust'
  if (CERTIFICATE_ALERT.test(code)) return `the upstream ${aboutCertificate}`
  // This alert can mean either outdated TLS or a problem with the client certificate.
  if (code.endsWith('_ALERT_HANDSHAKE_FAILURE'))
    return `either the upstream has only outdated TLS versions or ciphers: enable TLS 1.2 with AES-GCM there. Or it ${aboutCertificate}`
  // Node has no specific code for these errors, so match the message.
  if (/(?:key|algorithm) too weak$/.test(message)) return WEAK_TLS
  if (syscall === 'bind' && code === 'EADDRNOTAVAIL')
    return `${POD_IPS_VARIABLE} lists an address that is not this Pod's: correct or remove the variable`
  const address = socketPath ?? url
  switch (code) {
    case 'ENOENT':
      return `the socket ${address} does not exist: start the upstream, or correct upstream.url`
    case 'EACCES':
      return `this user may not open the socket ${address}: it needs the right to write to the socket, and to enter its folder`
    case 'ECONNREFUSED':
      return `nothing listens on ${address}: start the upstream, or correct upstream.url`
    case 'ECONNRESET':
      return url.startsWith('https:') ? CLOSED_HANDSHAKE : undefined
    default:
      return REASONS[code] ?? (code.startsWith('ERR_SSL_') ? FAILED_HANDSHAKE : undefined)
  }
}
