/** Certificates for tests (RFC 5280). Node cannot issue them, and only system tests may need OpenSSL's command. */
import assert from 'node:assert/strict'
import {
  createHash,
  createPublicKey,
  generateKeyPairSync,
  randomBytes,
  sign,
  X509Certificate,
} from 'node:crypto'
import { writeFile } from 'node:fs/promises'
import { isIPv4 } from 'node:net'
import path from 'node:path'
import * as der from './der.ts'

export interface Certificate {
  /** Where the certificate is, in PEM: clients that trust it are given this file. `tls.key` is beside it. */
  readonly file: string
  readonly cert: string
  readonly key: string
}

/** A certificate of its own authority for `names`, such as `DNS:localhost` or `IP:127.0.0.1`. */
export function selfSigned(folder: string, ...names: string[]): Promise<Certificate> {
  return selfSignedBy('/CN=backend', folder, ...names)
}

/** The same for another subject, such as `/CN=worker-a`; `/` is one without a name. */
export function selfSignedBy(
  subject: string,
  folder: string,
  ...names: string[]
): Promise<Certificate> {
  return issue(folder, subject, names, extension('basicConstraints', der.sequence(der.TRUE), true))
}

/** A certificate that `authority` has signed, for `names`. `purpose` is an extended key usage. */
export function signedBy(
  authority: Certificate,
  folder: string,
  names: readonly string[],
  purpose = 'serverAuth,clientAuth',
): Promise<Certificate> {
  const usage = extension('extendedKeyUsage', der.sequence(...purpose.split(',').map(oid)))
  return issue(folder, '/CN=signed', names, usage, authority)
}

const VALID_MS = 2 * 86_400_000

const OIDS: Readonly<Record<string, string>> = {
  CN: '2.5.4.3',
  O: '2.5.4.10',
  OU: '2.5.4.11',
  subjectKeyIdentifier: '2.5.29.14',
  subjectAltName: '2.5.29.17',
  basicConstraints: '2.5.29.19',
  authorityKeyIdentifier: '2.5.29.35',
  extendedKeyUsage: '2.5.29.37',
  serverAuth: '1.3.6.1.5.5.7.3.1',
  clientAuth: '1.3.6.1.5.5.7.3.2',
  ecdsaWithSha256: '1.2.840.10045.4.3.2',
}

async function issue(
  folder: string,
  subject: string,
  names: readonly string[],
  usage: Buffer,
  authority?: Certificate,
): Promise<Certificate> {
  const { publicKey, privateKey: key } = generateKeyPairSync('ec', {
    namedCurve: 'prime256v1',
    publicKeyEncoding: { type: 'spki', format: 'der' },
    privateKeyEncoding: { type: 'pkcs8', format: 'pem' },
  })
  const issuerKey = authority?.key ?? key
  const issuer = authority
    ? new X509Certificate(authority.cert).subject.replaceAll('\n', '/')
    : subject
  const extensions = [
    usage,
    extension('subjectKeyIdentifier', der.octetString(keyId(key))),
    extension('authorityKeyIdentifier', der.sequence(der.implicit(0, keyId(issuerKey)))),
  ]
  if (names.length > 0)
    extensions.push(extension('subjectAltName', der.sequence(...names.map(generalName))))
  const version3 = der.explicit(0, der.integer(2))
  const serialNumber = der.integer(1, ...randomBytes(15))
  const algorithm = der.sequence(oid('ecdsaWithSha256'))
  const content = der.sequence(
    version3,
    serialNumber,
    algorithm,
    distinguishedName(issuer),
    // OpenSSL reads a coarse clock, which may still show the previous second.
    der.sequence(der.utcTime(Date.now() - 1_000), der.utcTime(Date.now() + VALID_MS)),
    distinguishedName(subject),
    publicKey,
    der.explicit(3, der.sequence(...extensions)),
  )
  const signature = der.bitString(sign('sha256', content, issuerKey))
  const cert = new X509Certificate(der.sequence(content, algorithm, signature)).toString()
  const file = path.join(folder, 'tls.crt')
  await writeFile(path.join(folder, 'tls.key'), key, { mode: 0o600 })
  await writeFile(file, cert)
  return { file, cert, key }
}

function oid(name: string): Buffer {
  return der.oid(OIDS[name] ?? assert.fail(`no OID for ${name}`))
}

function extension(name: string, value: Buffer, critical = false): Buffer {
  return der.sequence(oid(name), ...(critical ? [der.TRUE] : []), der.octetString(value))
}

function keyId(key: string): Buffer {
  return createHash('sha1')
    .update(createPublicKey(key).export({ type: 'spki', format: 'der' }))
    .digest()
}

function distinguishedName(subject: string): Buffer {
  const attributes = [...subject.matchAll(/(\w+)=([^/]*)/g)].map(([, type = '', value = '']) =>
    der.set(der.sequence(oid(type), der.utf8String(value))),
  )
  return der.sequence(...attributes)
}

function generalName(name: string): Buffer {
  const value = name.slice(name.indexOf(':') + 1)
  if (name.startsWith('DNS:')) return der.implicit(2, Buffer.from(value))
  if (name.startsWith('URI:')) return der.implicit(6, Buffer.from(value))
  assert.ok(name.startsWith('IP:'), `unknown type of name: ${name}`)
  return der.implicit(7, addressBytes(value))
}

function addressBytes(address: string): Buffer {
  if (isIPv4(address)) return Buffer.from(address.split('.').map(Number))
  const hex = (groups: string) =>
    groups
      .split(':')
      .map((group) => group.padStart(4, '0'))
      .join('')
  const [head = '', tail = ''] = address.split('::').map(hex)
  return Buffer.from(head.padEnd(32 - tail.length, '0') + tail, 'hex')
}
