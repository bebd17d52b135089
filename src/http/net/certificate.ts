/**
 * Certificates and keys from PEM files, which may be renewed while the process runs (for example by
 * cert-manager). The files are polled: Kubernetes replaces mounted files by swapping a symbolic
 * link in their path, which causes no event on the files.
 */
import { createPrivateKey, X509Certificate } from 'node:crypto'
import { setTimeout as sleep } from 'node:timers/promises'
import { createSecureContext } from 'node:tls'
import { messageOf } from '../../base/errors.ts'
import type { Conditions } from '../../model/conditions.ts'
import { readAsciiFile } from '../../base/regular-file.ts'
import { describePath, whyUnread } from '../../base/secrets.ts'

/** The paths of PEM files, or their contents. The names are those of the settings. */
export interface Pem {
  /** A certificate, followed by its intermediate certificates. */
  readonly cert?: string
  readonly key?: string
  /** The CAs that verify servers. */
  readonly ca?: string
  /** The CAs that verify clients. */
  readonly clientCa?: string
}

/** The contents of PEM files. With `clientCa`, clients need a certificate that it has signed. */
export interface ServerTls {
  readonly cert: string
  readonly key: string
  readonly clientCa?: string
}

const SETTINGS = ['cert', 'key', 'ca', 'clientCa'] as const

/** A file cannot be used. `message` says why, and contains the path if that may be shown. */
export class CertificateError extends Error {
  override readonly name = 'CertificateError'
  /** The setting that names the file. */
  readonly setting: keyof Pem
  /** What is wrong with the file, worded to follow its path in a message. */
  readonly reason: string

  constructor(setting: keyof Pem, path: string | undefined, reason: string) {
    super(describePath(path ?? '', reason))
    this.setting = setting
    this.reason = reason
  }
}

/**
 * Returns `files` with each path replaced by the file's contents. Rejects with a CertificateError
 * if a file is unreadable or invalid, or if the key does not match the certificate.
 */
export async function readPem<F extends Pem>(files: F): Promise<F> {
  const contents: { -readonly [setting in keyof Pem]: string } = {}
  // Sequential, because on a hung disk each read blocks a thread of libuv's small pool.
  for (const setting of SETTINGS) {
    const path = files[setting]
    if (path === undefined) continue
    contents[setting] = await readAsciiFile(path).catch((error: unknown) => {
      throw new CertificateError(setting, path, whyUnread(error))
    })
  }
  check(files, contents)
  return { ...files, ...contents }
}

function check(files: Pem, { cert, key, ca, clientCa }: Pem): void {
  for (const [setting, pem] of Object.entries({ cert, ca, clientCa })) {
    // Node would accept a CA file without certificates, and then trust no peer.
    if (pem === undefined || areCertificates(pem)) continue
    const known = setting as 'cert' | 'ca' | 'clientCa'
    const reason = 'holds no certificate in PEM form, or only a part of one'
    throw new CertificateError(known, files[known], reason)
  }
  if (cert === undefined || key === undefined) return
  const error = errorInKey(key, cert, files)
  if (error !== undefined) throw new CertificateError('key', files.key, error)
  try {
    createSecureContext({ cert, key })
  } catch (error) {
    throw new CertificateError('cert', files.cert, `cannot be used: ${messageOf(error)}`)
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
    return 'has a passphrase, which is not supported; remove it from the key'
  }
  try {
    const belongs = new X509Certificate(cert).checkPrivateKey(createPrivateKey(key))
    return belongs ? undefined : `is not the key of the first certificate in ${files.cert}`
  } catch {
    return 'holds no private key in PEM form, or only a part of one'
  }
}

/** When a certificate expires, in seconds since 1970. */
export function expiryOf(cert: string): number {
  return Date.parse(new X509Certificate(cert).validTo) / 1000
}

/** The length of a certificate's validity period, in seconds. */
export function lifetimeOf(cert: string): number {
  return expiryOf(cert) - Date.parse(new X509Certificate(cert).validFrom) / 1000
}

const POLL_MS = 10_000

/**
 * Polls the files every `everyMs`, until the returned function is called. Calls `changed` with new,
 * valid contents. While the files are invalid, the previous contents stay in use. Also warns when
 * the certificate is about to expire.
 */
export function watchPem<F extends Pem>(
  files: F,
  current: F,
  conditions: Conditions,
  changed: (renewed: F) => void,
  everyMs = POLL_MS,
): () => void {
  const subject = files.cert ?? files.ca ?? ''
  const end = new AbortController()
  let known = current
  let lastReason = ''
  let loggedReason = ''
  let loggedAge: Age = 'young'
  const poll = async () => {
    try {
      const renewed = await readPem(files)
      if (end.signal.aborted) return
      lastReason = loggedReason = ''
      conditions.clear('certificateUnreadable', subject)
      if (SETTINGS.every((setting) => renewed[setting] === known[setting])) return
      changed(renewed)
      known = renewed
      forgetAge()
      conditions.log.info({ event: 'certificate_read', file: subject }, 'the certificate changed')
    } catch (error) {
      // These files were read before, so the settings are real paths and can be shown.
      if (error instanceof CertificateError) {
        error.message = `${files[error.setting]} ${error.reason}`
      }
      const reason = messageOf(error)
      // A single failure may come from a file that was being written.
      if (reason === lastReason && reason !== loggedReason && !end.signal.aborted) {
        loggedReason = reason
        const message = 'the previous certificate stays in use'
        conditions.raise(
          'certificateUnreadable',
          { event: 'certificate_unreadable', err: error },
          message,
          { subject, cause: `${reason}; ${message}` },
        )
      }
      lastReason = reason
    }
  }
  const forgetAge = () => {
    loggedAge = 'young'
    for (const { code } of Object.values(WARNINGS)) conditions.clear(code, subject)
  }
  const checkAge = () => {
    if (known.cert === undefined) return
    const age = ageOf(known.cert)
    if (age === loggedAge) return
    forgetAge()
    loggedAge = age
    if (age === 'young') return
    const expires = new Date(expiryOf(known.cert) * 1000).toISOString()
    const { code, message } = WARNINGS[age]
    conditions.raise(code, { event: 'certificate_expires', file: files.cert, expires }, message, {
      subject,
      cause: `the certificate ${subject} is valid until ${expires}`,
    })
  }
  const watch = async () => {
    while (!end.signal.aborted) {
      checkAge()
      await sleep(everyMs, undefined, { ref: false })
      await poll()
    }
  }
  const removeCheck = conditions.addCheck(checkAge)
  void watch()
  return () => {
    end.abort()
    removeCheck()
    forgetAge()
    conditions.clear('certificateUnreadable', subject)
  }
}

type Age = 'young' | 'old' | 'expired'

const WARNINGS = {
  old: {
    code: 'certificateOld',
    message: 'the certificate expires soon, and has not been renewed',
  },
  expired: {
    code: 'certificateExpired',
    message: 'the certificate has expired: peers will reject it',
  },
} as const

/**
 * A certificate is old in the last tenth of its lifetime, as in the Prometheus alert. Timely
 * renewals happen earlier.
 */
function ageOf(cert: string): Age {
  const leftSeconds = expiryOf(cert) - Date.now() / 1000
  if (leftSeconds <= 0) return 'expired'
  return leftSeconds <= lifetimeOf(cert) / 10 ? 'old' : 'young'
}
