/**
 * Certificates and keys from PEM files. They are read again and again, because they are renewed while
 * the process runs. cert-manager does so, and Kubernetes then replaces the mounted files by changing a
 * symbolic link above them, which causes no event on the files.
 */
import { createPrivateKey, X509Certificate } from 'node:crypto'
import { setTimeout as sleep } from 'node:timers/promises'
import { createSecureContext } from 'node:tls'
import { codeOf } from '../../base/errors.ts'
import type { Log } from '../../base/log.ts'
import { readRegularFile } from '../../base/regular-file.ts'

/** The paths of PEM files, or their contents. The names are those of the settings. */
export interface Pem {
  /** A certificate, and behind it those that lead to its authority. */
  readonly cert?: string
  readonly key?: string
  /** The authorities that servers are checked against. */
  readonly ca?: string
  /** The authorities that clients are checked against. */
  readonly clientCa?: string
}

/** The contents of PEM files. With `clientCa`, clients need a certificate that it has signed. */
export interface ServerTls {
  readonly cert: string
  readonly key: string
  readonly clientCa?: string
}

const SETTINGS = ['cert', 'key', 'ca', 'clientCa'] as const

/** A file cannot be used. `message` names it, and says why. */
export class CertificateError extends Error {
  override readonly name = 'CertificateError'
  /** The setting that names the file. */
  readonly setting: keyof Pem

  constructor(setting: keyof Pem, path: string | undefined, reason: string) {
    super(`${path} ${reason}`)
    this.setting = setting
  }
}

/**
 * Returns `files` with the contents of the files in place of their paths. Rejects with a
 * CertificateError if a file cannot be read, or if they do not fit together.
 */
export async function readPem<F extends Pem>(files: F): Promise<F> {
  const contents: { -readonly [setting in keyof Pem]: string } = {}
  // One after the other: on a disk that hangs, each read holds one of the few threads that Node has.
  for (const setting of SETTINGS) {
    const path = files[setting]
    if (path === undefined) continue
    contents[setting] = await readRegularFile(path).catch((error: unknown) => {
      throw new CertificateError(setting, path, whyUnread(error))
    })
  }
  check(files, contents)
  return { ...files, ...contents }
}

function check(files: Pem, { cert, key, ca, clientCa }: Pem): void {
  for (const [setting, pem] of Object.entries({ cert, ca, clientCa })) {
    // Node takes a file without any authority, and then trusts nobody.
    if (pem === undefined || areCertificates(pem)) continue
    const known = setting as 'cert' | 'ca' | 'clientCa'
    throw new CertificateError(known, files[known], 'holds no certificate in PEM form, or only a part of one') // prettier-ignore
  }
  if (cert === undefined || key === undefined) return
  const error = errorInKey(key, cert, files)
  if (error !== undefined) throw new CertificateError('key', files.key, error)
  try {
    createSecureContext({ cert, key })
  } catch (error) {
    throw new CertificateError('cert', files.cert, `cannot be used: ${wordsOf(error)}`)
  }
}

function areCertificates(pem: string): boolean {
  const parts = pem.match(/-----BEGIN CERTIFICATE-----.*?(-----END CERTIFICATE-----|$)/gs) ?? []
  try {
    for (const part of parts) new X509Certificate(part)
  } catch {
    return false
  }
  return parts.length > 0
}

function errorInKey(key: string, cert: string, files: Pem): string | undefined {
  if (key.includes('ENCRYPTED')) {
    return 'has a passphrase, which nobody is there to type; remove it from the key'
  }
  try {
    const belongs = new X509Certificate(cert).checkPrivateKey(createPrivateKey(key))
    return belongs ? undefined : `is not the key of the first certificate in ${files.cert}`
  } catch {
    return 'holds no private key in PEM form, or only a part of one'
  }
}

function whyUnread(error: unknown): string {
  switch (codeOf(error)) {
    case 'ENOENT':
      return 'does not exist'
    case 'EACCES':
      return 'may not be read by this user'
    case 'EISDIR':
      return 'is a folder'
    default:
      return `cannot be read: ${wordsOf(error)}`
  }
}

function wordsOf(error: unknown): string {
  return error instanceof Error ? error.message : String(error)
}

/** When a certificate expires, in seconds since 1970. */
export function expiryOf(cert: string): number {
  return Date.parse(new X509Certificate(cert).validTo) / 1000
}

const LOOK_MS = 10_000

/**
 * Reads the files every `everyMs`, until the returned function is called. `changed` gets what is in
 * use from then on. While the files cannot be used, the previous ones stay in use. Also warns of a
 * certificate that expires.
 */
export function watchPem<F extends Pem>(
  files: F,
  current: F,
  log: Log,
  changed: (renewed: F) => void,
  everyMs = LOOK_MS,
): () => void {
  let known = current
  let lastReason = ''
  let loggedReason = ''
  let loggedAge: Age = 'young'
  const look = async () => {
    try {
      const renewed = await readPem(files)
      lastReason = loggedReason = ''
      if (SETTINGS.every((setting) => renewed[setting] === known[setting])) return
      changed(renewed)
      known = renewed
      loggedAge = 'young'
      log.info({ event: 'certificate_read', file: files.cert ?? files.ca }, 'the certificate changed') // prettier-ignore
    } catch (error) {
      const reason = wordsOf(error)
      // What is wrong only once was just being written.
      if (reason === lastReason && reason !== loggedReason) {
        loggedReason = reason
        log.warn({ event: 'certificate_unreadable', err: error }, 'the previous certificate stays in use') // prettier-ignore
      }
      lastReason = reason
    }
  }
  const warn = () => {
    if (known.cert === undefined) return
    const age = ageOf(known.cert)
    if (age !== loggedAge && age !== 'young') {
      const expires = new Date(expiryOf(known.cert) * 1000).toISOString()
      log.warn({ event: 'certificate_expires', file: files.cert, expires }, WARNINGS[age])
    }
    loggedAge = age
  }
  const end = new AbortController()
  const watch = async () => {
    for (;;) {
      warn()
      await sleep(everyMs, undefined, { ref: false })
      if (end.signal.aborted) return
      await look()
    }
  }
  void watch()
  return () => end.abort()
}

type Age = 'young' | 'old' | 'expired'

const WARNINGS = {
  old: 'the certificate expires soon, and nobody has renewed it',
  expired: 'the certificate has expired: others refuse it',
} as const

/** A certificate is old in the last tenth of its time. Whoever renews it in time does so before. */
function ageOf(cert: string): Age {
  const { validFrom, validTo } = new X509Certificate(cert)
  const [from, to, now] = [Date.parse(validFrom), Date.parse(validTo), Date.now()]
  if (now >= to) return 'expired'
  return now >= to - (to - from) / 10 ? 'old' : 'young'
}
