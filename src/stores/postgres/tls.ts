/**
 * Translates libpq's TLS parameters, and its default files in ~/.postgresql, into Node's options.
 */
import { X509Certificate } from 'node:crypto'
import { existsSync } from 'node:fs'
import { readdir } from 'node:fs/promises'
import { isIP } from 'node:net'
import { join } from 'node:path'
import tls from 'node:tls'
import { readAsciiFile } from '../../base/regular-file.ts'
import { printablePath } from '../../base/secrets.ts'
import type { ConnectionParameters } from '../../config/postgres-parameters.ts'
import { readSetting } from '../secret.ts'
import { homeFile } from './files.ts'
import type { Endpoint } from './settings.ts'
import { StoreError } from '../../core/store/store.ts'

/** Where Debian, Red Hat and Alpine keep the trusted certificates. */
const SYSTEM_BUNDLES = [
  '/etc/ssl/certs/ca-certificates.crt',
  '/etc/pki/tls/certs/ca-bundle.crt',
  '/etc/ssl/cert.pem',
]

/** The names of the settings in error messages. Each value has several possible sources. */
const CA = 'store.tls.ca or sslrootcert (PGSSLROOTCERT)'
const CERT = 'store.tls.cert or sslcert (PGSSLCERT)'
const KEY = 'store.tls.key or sslkey (PGSSLKEY)'
const CRL = 'sslcrl (PGSSLCRL) or sslcrldir (PGSSLCRLDIR)'
const SYSTEM_CA = 'SSL_CERT_FILE, SSL_CERT_DIR or NODE_EXTRA_CA_CERTS'

export async function readTlsOptions(endpoint: Endpoint): Promise<tls.ConnectionOptions> {
  const { host, serverName, parameters } = endpoint
  const { sslmode, sslsni } = parameters
  const root = parameters.sslrootcert || homeFile('.postgresql/root.crt')
  if (sslmode === 'verify-ca' && root === undefined) {
    throw new StoreError('sslmode=verify-ca needs sslrootcert or store.tls.ca')
  }
  const isOptional = sslmode === 'allow' || sslmode === 'prefer'
  const verifies = sslmode === 'verify-full' || (root !== undefined && !isOptional)
  const name = serverName ?? (sslmode === 'verify-full' ? host : undefined)
  return {
    secureContext: tls.createSecureContext({
      ...(verifies && { ca: await readRoots(root), crl: await readRevocations(parameters) }),
      ...(await readClientCertificate(parameters)),
      minVersion: tlsVersion(parameters.ssl_min_protocol_version),
      maxVersion: tlsVersion(parameters.ssl_max_protocol_version),
    }),
    rejectUnauthorized: verifies,
    checkServerIdentity: (_, peer) => (name === undefined ? undefined : checkName(name, peer)),
    ...(!isIP(host) && sslsni !== '0' && { servername: host }),
    ...(parameters.sslnegotiation === 'direct' && { ALPNProtocols: ['postgresql'] }),
  }
}

/**
 * Checks that the certificate is valid for `name`. Like libpq, also accepts an IP address in the
 * common name, unless the certificate lists IP addresses.
 */
function checkName(name: string, peer: tls.PeerCertificate): Error | undefined {
  const { subject, subjectAltName = '' } = new X509Certificate(peer.raw)
  const usesCommonName = isIP(name) && !subjectAltName.includes('IP Address:')
  if (usesCommonName && subject && subject.split('\n').includes(`CN=${name}`)) return undefined
  return tls.checkServerIdentity(name, peer)
}

function tlsVersion(text: string | undefined): tls.SecureVersion | undefined {
  return text ? (text.replace(/^tlsv/i, 'TLSv') as tls.SecureVersion) : undefined
}

/** Reads the trusted CA certificates. Returns undefined to select Node's defaults. */
async function readRoots(root: string | undefined): Promise<string[] | undefined> {
  if (root === undefined) return undefined
  if (root !== 'system') return readAll(CA, [root])
  const { SSL_CERT_FILE, SSL_CERT_DIR, NODE_EXTRA_CA_CERTS } = process.env
  const bundle = SSL_CERT_FILE || SYSTEM_BUNDLES.find((file) => existsSync(file))
  const folders = SSL_CERT_DIR?.split(':').filter((folder) => existsSync(folder)) ?? []
  const hashed = await Promise.all(folders.map((folder) => filesIn(SYSTEM_CA, folder, /\.[0-9]+$/)))
  const roots = await readAll(SYSTEM_CA, [bundle, NODE_EXTRA_CA_CERTS, ...hashed.flat()])
  return bundle === undefined ? [...tls.rootCertificates, ...roots] : roots
}

async function readRevocations({ sslcrl, sslcrldir }: ConnectionParameters): Promise<string[]> {
  const files = sslcrldir
    ? [sslcrl, ...(await filesIn(CRL, sslcrldir, /\.r[0-9]+$/))]
    : [sslcrl || homeFile('.postgresql/root.crl')]
  const pem = (await readAll(CRL, files)).join()
  // Split the revocation lists, because Node reads only the first one in each string.
  const lists = pem.match(/-----BEGIN X509 CRL-----[^-]*-----END X509 CRL-----/g)
  if (lists === null && (sslcrl || sslcrldir)) {
    throw new StoreError(
      'sslcrl or sslcrldir has no revocation list in PEM. A folder needs `openssl rehash`',
    )
  }
  return lists ?? []
}

async function readClientCertificate(
  parameters: ConnectionParameters,
): Promise<tls.SecureContextOptions> {
  const cert = parameters.sslcert || homeFile('.postgresql/postgresql.crt')
  if (cert === undefined || parameters.sslcertmode === 'disable') return {}
  const key = parameters.sslkey || homeFile('.postgresql/postgresql.key')
  if (key === undefined)
    throw new StoreError(`the certificate ${printablePath(cert)} (sslcert) needs sslkey`)
  return {
    cert: await readSetting(CERT, cert, readAsciiFile),
    key: await readSetting(KEY, key, readAsciiFile),
    passphrase: parameters.sslpassword,
  }
}

async function filesIn(setting: string, folder: string, pattern: RegExp): Promise<string[]> {
  const names = await readSetting(setting, folder, (path) => readdir(path))
  return names.filter((name) => pattern.test(name)).map((name) => join(folder, name))
}

function readAll(setting: string, files: readonly (string | undefined)[]): Promise<string[]> {
  return Promise.all(
    files.flatMap((file) => (file ? [readSetting(setting, file, readAsciiFile)] : [])),
  )
}
