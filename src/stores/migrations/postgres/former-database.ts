/**
 * Finds the former database: the one that 70fe8ff, a build of 0.1.0, opened with the same settings.
 * That build ignored `dbname`, `hostaddr` and `service`, and let the URL's host and port win over
 * the parameters. This file reproduces its parsing, bugs included.
 */
import type pg from 'pg'
import { parse } from 'pg-connection-string'
import { codeOf } from '../../../base/errors.ts'
import type { ConnectionParameters } from '../../../config/postgres-parameters.ts'
import {
  ConnectError,
  explainPostgresError,
  NoPasswordError,
  ReadOnlyError,
  TlsError,
} from '../../postgres/errors.ts'
import { loginAtAny, type Attempt } from '../../postgres/login.ts'
import { query } from '../../postgres/session.ts'
import {
  formatDatabase,
  formatServers,
  hostHasLogin,
  readEndpoints,
  type Endpoint,
  type PostgresSettings,
} from '../../postgres/settings.ts'
import { readValue } from '../../secret.ts'

export interface FormerDatabase {
  readonly endpoints: readonly Endpoint[]
  readonly isOnOtherServer: boolean
  /**
   * Whether the old build used the same `sslmode`. If so, a TLS failure would have affected that
   * build too.
   */
  readonly hasSameSslMode: boolean
}

/**
 * Returns undefined if the old build also opened `current`, or could not read the settings at all.
 */
export async function findFormerDatabase(
  settings: PostgresSettings,
  current: readonly Endpoint[],
): Promise<FormerDatabase | undefined> {
  const url = settings.secret === undefined ? settings.url : await readSecretUrl(settings.secret)
  const reading = readAsReleased(url ?? 'postgres://')
  if (reading === undefined) return undefined
  // Keep the current TLS settings instead of the old build's `sslmode`, because the login sends the
  // password.
  const { sslmode, ...location } = reading
  const endpoints = await readEndpoints(settings, { ...location, service: '', hostaddr: '' })
  if (formatDatabase(endpoints) === formatDatabase(current)) return undefined
  const releasedMode = sslmode ?? (settings.tls ? 'verify-full' : process.env['PGSSLMODE'])
  return {
    endpoints,
    isOnOtherServer: formatServers(endpoints) !== formatServers(current),
    hasSameSslMode: releasedMode === endpoints[0]?.parameters.sslmode,
  }
}

async function readSecretUrl(folder: string): Promise<string> {
  const read = (name: string) => readValue(folder, name)
  const [host, port] = [await read('host'), (await read('port')) || '5432']
  const user = encodeURIComponent(await read('username'))
  const database = encodeURIComponent((await read('dbname')) || (await read('database')))
  const name = host.includes(':') ? `[${host}]` : host
  return (await read('uri')) || `postgres://${user}@${name}:${port}/${database}`
}

const URL_SECTIONS = /^(postgres(?:ql)?:\/\/(?:[^/?#]*@)?)([^/?#]*)([^?#]*)\??(.*)$/is
const HOST_AND_PORT = /^(\[.*\]|[^:]*)(?::([0-9]+))?$/

function readAsReleased(url: string): ConnectionParameters | undefined {
  const { PGHOST, PGPORT, PGUSER, PGDATABASE, USER } = process.env
  const [, credentials = '', hosts = '', path = '', search = ''] = URL_SECTIONS.exec(url) ?? []
  const given = Object.fromEntries(new URLSearchParams(search))
  try {
    const parsed = parse(`${credentials}${path}?`)
    const user = given['user'] || parsed.user || PGUSER || USER
    if (!user) return undefined
    const ports = (given['port'] || PGPORT || '5432').split(',')
    const servers = (hosts || given['host'] || PGHOST || 'localhost').split(',').map((each, i) => {
      const [, host = '', port = ports[i] ?? ports[0]] = HOST_AND_PORT.exec(each) ?? []
      return { host: decodeURIComponent(host) || PGHOST?.split(',')[i], port: port || PGPORT }
    })
    // The old build never connected to a host that contains a login.
    if (servers.every(({ host = '' }) => hostHasLogin(host))) return undefined
    return {
      host: servers.map(({ host }) => host).join(),
      port: servers.map(({ port }) => port).join(),
      user,
      dbname: parsed.database || PGDATABASE || user,
      ...(given['sslmode'] && { sslmode: given['sslmode'] }),
    }
  } catch {
    // The old build could not parse this URL either, so it never connected. An example is a URL
    // with a user and no path.
    return undefined
  }
}

/**
 * SQLSTATEs: no such role or no rule in pg_hba.conf, wrong password, no privilege, closed to
 * connections.
 */
const DENIED = ['28000', '28P01', '42501', '55000']
const NO_DATABASE = '3D000'
const NO_SERVER = ['ECONNREFUSED', 'ENOTFOUND', 'EAI_AGAIN', 'ENOENT', 'EADDRNOTAVAIL']

/** `value` is undefined if there is no such database. After a `denial`, 70fe8ff could not use it either. */
export type Reading<T> = { readonly value: T | undefined } | { readonly denial: string }

/**
 * Runs `read` in the former database, within `connect_timeout`. Rejects if the result is unknown,
 * for example after a timeout.
 */
export async function readFormerDatabase<T>(
  { endpoints, isOnOtherServer, hasSameSslMode }: FormerDatabase,
  current: pg.Client,
  attempt: Attempt,
  read: (client: pg.Client) => Promise<T>,
): Promise<Reading<T>> {
  try {
    return await loginAtAny(endpoints, attempt, async (client) => {
      const standby = await query(client, 'SELECT WHERE pg_is_in_recovery()')
      if (standby.length > 0) throw new ReadOnlyError('this server is a standby')
      const value = await read(client)
      await client.end()
      return { value }
    })
  } catch (error) {
    if (!(error instanceof ConnectError)) throw error
    const { errors, message } = error
    if (errors.some((each) => codeOf(each) === NO_DATABASE)) return { value: undefined }
    const isUnusable = (each: unknown) =>
      NO_SERVER.includes(codeOf(each) ?? '') ||
      each instanceof ReadOnlyError ||
      (each instanceof TlsError && hasSameSslMode)
    const isInaccessible =
      errors.some(isDenial) ||
      (isOnOtherServer ? errors.every(isUnusable) : !(await mayConnect(current, endpoints[0])))
    if (isInaccessible) return { denial: message }
    throw error
  }
}

/**
 * Whether the endpoint's user may connect to its database. Queries the catalog, because PgBouncer
 * keeps a client waiting when the server rejects the database.
 */
async function mayConnect(client: pg.Client, endpoint: Endpoint | undefined): Promise<boolean> {
  const rows = await query(
    client,
    `SELECT FROM pg_database d LEFT JOIN pg_roles r ON rolname = $2
     WHERE datname = $1 AND datallowconn AND has_database_privilege(r.oid, d.oid, 'CONNECT') IS NOT false`,
    [endpoint?.database, endpoint?.user],
  )
  return rows.length > 0
}

function isDenial(error: unknown): boolean {
  if (error instanceof NoPasswordError || DENIED.includes(codeOf(error) ?? '')) return true
  // PgBouncer has one SQLSTATE for all errors, and does not translate its messages.
  const denials = /no such|does not exist|authentication failed|not allowed|rejected|denied/
  return codeOf(error) === '08P01' && denials.test(explainPostgresError(error))
}
