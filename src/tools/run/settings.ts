/** Validates the flags of `run`, and reads the files that they name. */
import { hostname } from 'node:os'
import { quoted } from '../../base/shell.ts'
import { MAX_DURATION_MS, formatDuration, parseDuration } from '../../base/duration.ts'
import { readFailureAt } from '../../base/secrets.ts'
import { readTextFile } from '../../base/text-file.ts'
import { parseToken } from '../../model/token.ts'
import { MAX_SCOPES, isKey, type ScopedToken } from '../../client/headers.ts'
import type { ClientOptions, LeaseGroupTerms } from '../../client/types.ts'
import { CertificateError, readPem, type Pem } from '../../http/net/certificate.ts'
import { EXIT, RunError } from './exit.ts'
import { hasSocketTables } from './proc.ts'

/** The commands with `--url` share these with `run`. */
export interface CredentialFlags {
  readonly keyFile?: string
  readonly tlsCa?: string
  readonly tlsCert?: string
  readonly tlsKey?: string
}

export interface RunFlags extends CredentialFlags {
  readonly url: string
  readonly scope: readonly string[]
  readonly ttl?: string
  readonly wait?: string
  readonly onceWithin?: string
  readonly holder?: string
  readonly grace: string
  readonly maxTime?: string
  readonly conflictExitCode?: string
  readonly token?: readonly string[]
  readonly singleChild?: true
  readonly listen?: string
  readonly httpProxy?: true
  readonly host?: string | true
  readonly prefix?: string
  readonly tokenHeader: string
  readonly takeoverTimeout?: string
}

export interface RunSettings {
  readonly url: URL
  /** The local URL, if it is fixed. */
  readonly listen: URL | undefined
  /** Replaces the `Host` header. */
  readonly host: string | undefined
  readonly tls: Pem
  readonly client: ClientOptions & { readonly tokenHeader: string }
  readonly terms: LeaseGroupTerms
  /** The tokens from `--token`. If they are given, no lease is acquired. */
  readonly tokens: readonly ScopedToken[] | undefined
  /** How long a claim may take in all, if the user has said so. */
  readonly takeoverTimeoutMs: number | undefined
  readonly onceWithinMs: number | undefined
  readonly graceMs: number
  readonly maxTimeMs: number | undefined
  readonly conflictExitCode: number
  readonly isHttpProxy: boolean
  readonly isSingleChild: boolean
}

const MAX_KEY_FILE_BYTES = 1_000_000

const LEASE_FLAGS = ['ttl', 'wait', 'onceWithin', 'holder', 'conflictExitCode', 'prefix'] as const

/** @throws RunError that names the invalid flag. */
export async function readSettings(flags: RunFlags, env: NodeJS.ProcessEnv): Promise<RunSettings> {
  const { scope: scopes, ttl, prefix, tokenHeader, takeoverTimeout } = flags
  const { holder = `${hostname()} (pid ${process.pid})`, conflictExitCode = `${EXIT.held}` } = flags
  const url = parseUrl(flags.url)
  const host = flags.host === true ? url.host : flags.host
  if (host !== undefined && !/^([\w.-]+|\[[\da-f:.]+\])(:\d+)?$/i.test(host)) {
    refuse('host', 'must be a host with an optional port, such as api.example.com')
  }
  if (scopes.includes('')) refuse('scope', 'must not be empty')
  if (scopes.length > MAX_SCOPES) refuse('scope', `can be given at most ${MAX_SCOPES} times`)
  if (!/^\d+$/.test(conflictExitCode) || Number(conflictExitCode) > 255) {
    refuse('conflictExitCode', 'must be a number from 0 to 255')
  }
  if (!/^[\w!#$%&'*+.^`|~-]+$/.test(tokenHeader)) refuse('tokenHeader', 'must be a header name')
  if (prefix !== undefined && !/^(\/[^/?#]+)+$/.test(prefix))
    refuse('prefix', 'must be a path such as /_fencing')
  for (const name of ['ttl', 'wait'] as const) durationOf(name, flags[name] ?? '0s')
  const maxTimeMs = flags.maxTime === undefined ? undefined : durationOf('maxTime', flags.maxTime)
  if (maxTimeMs === 0) refuse('maxTime', 'must be above 0; leave it out for no limit')
  const { onceWithinMs, wait } = readPeriod(flags)
  return {
    url,
    listen: flags.listen === undefined ? undefined : parseListen(flags.listen),
    host,
    tls: await readTls(flags, url),
    client: { prefix, tokenHeader, takeoverTimeout, key: readKey(flags, env) },
    terms: { scopes, ttl, wait, holder },
    tokens: tokensOf(flags),
    takeoverTimeoutMs:
      takeoverTimeout === undefined ? undefined : durationOf('takeoverTimeout', takeoverTimeout),
    onceWithinMs,
    graceMs: durationOf('grace', flags.grace),
    maxTimeMs,
    conflictExitCode: Number(conflictExitCode),
    isHttpProxy: flags.httpProxy ?? false,
    isSingleChild: flags.singleChild ?? false,
  }
}

/** Reads `--once-within`, and the `--wait` that goes with it. */
function readPeriod({ onceWithin, wait }: RunFlags) {
  if (onceWithin === undefined) return { onceWithinMs: undefined, wait }
  const onceWithinMs = durationOf('onceWithin', onceWithin)
  if (onceWithinMs === 0) refuse('onceWithin', 'must be above 0')
  if (wait !== undefined && durationOf('wait', wait) >= onceWithinMs)
    refuse('wait', 'must be below --once-within, or a waiting run would repeat the job')
  return { onceWithinMs, wait: wait ?? `${Math.floor(onceWithinMs / 2)}ms` }
}

/** Formats `flag` once for each value, quoted for a shell. */
export function repeatFlag(flag: string, values: readonly string[]): string {
  return values.map((value) => `${flag} ${quoted(value)}`).join(' ')
}

export function parseUrl(text: string): URL {
  const url = URL.canParse(text) ? new URL(text) : undefined
  if (url === undefined || !/^https?:$/.test(url.protocol) || url.href !== `${url.origin}/`) {
    refuse('url', 'must have only a scheme, host and port, such as http://127.0.0.1:8080')
  }
  return url
}

function parseListen(address: string): URL {
  const url = `http://${address}`
  if (!/^(127(\.(0|[1-9]\d*)){3}|\[::1\]|localhost):\d+$/.test(address) || !URL.canParse(url))
    refuse('listen', 'must be a loopback address and a port, such as 127.0.0.1:8081')
  if (!hasSocketTables())
    refuse('listen', "needs Linux's /proc and /proc/self/net, to tell which process has connected")
  return new URL(url)
}

function durationOf(name: keyof RunFlags, text: string): number {
  return (
    parseDuration(text) ??
    refuse(
      name,
      `must be a duration such as 15s or 1m30s, up to ${formatDuration(MAX_DURATION_MS)}`,
    )
  )
}

function tokensOf(flags: RunFlags): ScopedToken[] | undefined {
  const { token: tokens, scope: scopes } = flags
  if (tokens === undefined) return undefined
  const unused = LEASE_FLAGS.find((name) => flags[name] !== undefined)
  if (unused !== undefined) refuse(unused, 'cannot be used with --token, which takes no lease')
  if (tokens.length !== 1 && tokens.length !== scopes.length) {
    refuse('token', 'must be given once, or once for each --scope')
  }
  if (new Set(scopes).size < scopes.length) refuse('scope', 'names a scope twice')
  return scopes.map((scope, index) => {
    const token = tokens[index] ?? tokens[0] ?? ''
    const isValid = parseToken(token.replace(/~[\w-]+$/, '')) !== undefined
    return isValid ? { scope, token } : refuse('token', 'must be a token such as 42 or 3.42')
  })
}

export function readKey({ keyFile }: CredentialFlags, env: NodeJS.ProcessEnv): string | undefined {
  const key = keyFile === undefined ? env['FENCING_KEY']?.trim() : firstKeyIn(keyFile)
  if (key === undefined || isKey(key)) return key
  const source = keyFile === undefined ? 'FENCING_KEY' : '--key-file'
  throw new RunError(EXIT.usage, `${source} must hold a key of printable ASCII characters`)
}

/**
 * Returns the first key in the file, or an empty string. The file may be the proxy's own key file,
 * with comments and several keys.
 */
function firstKeyIn(file: string): string {
  try {
    const lines = readTextFile(file, MAX_KEY_FILE_BYTES, { fatal: false })
      .split(/[\r\n]/)
      .map((line) => line.trim())
    return lines.find((line) => line !== '' && !line.startsWith('#')) ?? ''
  } catch (error) {
    refuse('keyFile', readFailureAt(file, error))
  }
}

export async function readTls(
  { tlsCa: ca, tlsCert: cert, tlsKey: key }: CredentialFlags,
  url: URL,
): Promise<Pem> {
  if ((cert === undefined) !== (key === undefined))
    refuse('tlsCert', 'and --tls-key need each other')
  if (url.protocol !== 'https:' && (ca ?? cert) !== undefined) {
    refuse('url', 'must begin with https:// if a --tls option is given')
  }
  try {
    return await readPem({
      ...(ca !== undefined && { ca }),
      ...(cert !== undefined && key !== undefined && { cert, key }),
    })
  } catch (error) {
    if (!(error instanceof CertificateError)) throw error
    throw new RunError(EXIT.usage, `--tls-${error.setting}: ${error.message}`)
  }
}

function refuse(name: keyof RunFlags, reason: string): never {
  throw new RunError(EXIT.usage, `--${name.replace(/[A-Z]/g, '-$&').toLowerCase()} ${reason}`)
}
