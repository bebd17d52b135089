/**
 * PostgreSQL connection URLs, as libpq reads them. Unlike other URLs, they may have several hosts:
 * `postgres://fence@db1:5432,db2:5433/fence`.
 */
import { unescape } from 'node:querystring'
import { containsLogin, isLikelyPath, MASK } from '../base/secrets.ts'
import { PARAMETERS, UNPRINTABLE, type ConnectionParameters } from './postgres-parameters.ts'

/** Scheme, user, password, hosts, database, parameters. */
const PARTS =
  /^(postgres(?:ql)?:\/\/)(?:([^:@/?#\s]*)(:[^@/?#\s]*)?@)?([^@/?#\s]*)(\/[^@/?#\s]*)?(\?[^#\s]*)?$/

/** A host name, an IP address or the encoded directory of a socket. Empty means localhost. */
const HOST = /^(?:\[[0-9A-Fa-f:.]+\]|[A-Za-z0-9._%-]*)(?::([0-9]{0,5}))?$/

/** The secret parameters. `sslpassword` is the passphrase of the client key. */
const SECRET_PARAMETERS =
  /([?&](?:(?:ssl)?password|oauth_client_secret|scram_(?:client|server)_key)=)[^&]*/gi

export function isPostgresUrl(text: string): boolean {
  const parts = PARTS.exec(text)
  if (parts === null) return false
  const hosts = (parts[4] ?? '').split(',').map((host) => HOST.exec(host))
  const ports = new URLSearchParams(parts[6]).get('port')?.split(',') ?? []
  return hosts.every((host) => host !== null && isPort(host[1])) && ports.every(isPort)
}

/** A missing or empty port selects the default. */
export function isPort(digits: string | undefined): boolean {
  return !digits || (Number(digits) >= 1 && Number(digits) <= 65535)
}

/**
 * Credentials, hosts, database, query. More lenient than `PARTS`: a Secret may leave its password
 * unencoded.
 */
const SECTIONS =
  /^postgres(?:ql)?:\/\/(?:([^/?]*|[^/?:@[]*:(?![0-9]+[?,])[^/@]*)@)?([^/?]*)\/?([^?]*)\??(.*)$/is

/**
 * The parameters that a URL sets. As in libpq, the query overrides the rest, and the last value
 * counts.
 */
export function parsePostgresUrl(url: string): ConnectionParameters | undefined {
  const sections = SECTIONS.exec(url)
  if (sections === null) return undefined
  const [, credentials = '', hosts = '', dbname = '', query = ''] = sections
  const [user, password] = splitAt(':', credentials)
  const servers = hosts.split(',').map((each) => /^(\[.*\]|[^:]*):?(.*)$/s.exec(each) ?? [])
  const host = servers.map(([, name]) => name).join()
  const ports = servers.map(([, , digits]) => digits)
  const port = ports.some(Boolean) ? ports.join() : ''
  const parameters = new Map<string, string>()
  for (const [name, value] of Object.entries({ user, password, host, port, dbname })) {
    if (value !== '') parameters.set(name, unescape(value))
  }
  for (const { name, encoded, mayBePassword } of splitQuery(query)) {
    // A plus sign is literal, except where form encoders put it between options.
    const value = unescape(name === 'options' ? encoded.replaceAll('+', ' ') : encoded)
    if (/^(ssl=(true|1)|requiressl=1)$/.test(`${name}=${value}`)) {
      // Unlike in libpq, this never weakens sslmode.
      if (!parameters.get('sslmode')?.startsWith('verify-')) parameters.set('sslmode', 'require')
    } else parameters.set(mayBePassword ? UNPRINTABLE + name : name, value)
  }
  return Object.fromEntries(parameters)
}

interface Pair {
  /** The name as it is written in the URL, before decoding. */
  readonly key: string
  readonly name: string
  readonly encoded: string
  /** The whole pair may be secret: `password:x`, or the rest of a password with `&` or `?`. */
  readonly mayBePassword: boolean
}

function splitQuery(query: string): Pair[] {
  const pairs: Pair[] = []
  let followsSecret = false
  for (const text of query.split('&').filter((each) => each !== '')) {
    const [key, encoded] = splitAt('=', text)
    const name = unescape(key).replace(/^database$/, 'dbname')
    const mayBePassword: boolean = !PARAMETERS.has(name) && (followsSecret || /[^\w.-]/.test(name))
    pairs.push({ key, name, encoded, mayBePassword })
    followsSecret = mayBePassword || isSecret(name)
  }
  return pairs
}

function isSecret(name: string): boolean {
  return `?${name}=`.search(SECRET_PARAMETERS) === 0
}

function splitAt(separator: string, text: string): [string, string] {
  const at = text.indexOf(separator)
  return at === -1 ? [text, ''] : [text.slice(0, at), text.slice(at + 1)]
}

/** The same URL with `***` for each password. */
export function withoutPassword(url: string): string {
  return url
    .replace(PARTS, (whole: string, scheme: string, user: string, password?: string) =>
      password === undefined
        ? whole
        : `${scheme}${user}:***${whole.slice(scheme.length + user.length + password.length)}`,
    )
    .replace(SECRET_PARAMETERS, '$1***')
}

/** Puts `***` in place of everything that may be a secret. `url` must pass `isPostgresUrl`. */
export function printableUrl(url: string): string {
  const path = PARTS.exec(url)?.[5] ?? ''
  const text = withoutPassword(containsLogin(path) ? url.replace(path, `/${MASK}`) : url)
  const [start, query] = splitAt('?', text)
  const pairs = splitQuery(query)
  return pairs.every(isPrintable) ? text : `${start}?${pairs.map(printablePair).join('&')}`
}

function printablePair(pair: Pair): string {
  if (pair.mayBePassword) return MASK
  return `${pair.key}=${isPrintable(pair) ? pair.encoded : MASK}`
}

function isPrintable({ name, encoded }: Pair): boolean {
  if (isSecret(name)) return encoded === MASK
  const parameter = PARAMETERS.get(name)
  // An unknown parameter may be a misspelt `password`.
  if (parameter === undefined || containsLogin(encoded)) return false
  if (!parameter.isPath || encoded === '' || encoded === 'system') return true
  return isLikelyPath(unescape(encoded))
}
