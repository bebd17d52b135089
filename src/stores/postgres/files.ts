/**
 * The files that supply connection parameters: a mounted Secret, and libpq's service and password
 * files.
 */
import { existsSync } from 'node:fs'
import { stat } from 'node:fs/promises'
import { userInfo } from 'node:os'
import { isAbsolute, join, resolve } from 'node:path'
import { readRegularFile } from '../../base/regular-file.ts'
import { MASK } from '../../base/secrets.ts'
import { PARAMETERS, type ConnectionParameters } from '../../config/postgres-parameters.ts'
import { parsePostgresUrl } from '../../config/postgres-url.ts'
import { invalidSecret, readSetting, readValue } from '../secret.ts'
import { StoreError } from '../../core/store/store.ts'

/** Undefined in a container whose user id has no entry in /etc/passwd. */
export function systemUser(): { username: string; homedir: string } | undefined {
  try {
    return userInfo()
  } catch {
    return undefined
  }
}

/** The path of a file in the home folder, if it exists. */
export function homeFile(name: string): string | undefined {
  const home = process.env['HOME'] || systemUser()?.homedir
  return home !== undefined && existsSync(join(home, name)) ? join(home, name) : undefined
}

export function readUrl(url: string): ConnectionParameters {
  const parameters = parsePostgresUrl(url)
  if (parameters !== undefined) return parameters
  throw new StoreError('the URL of the database must begin with postgres://')
}

/**
 * Reads the parameters from a mounted Secret. The file `uri` takes precedence, except for the
 * password. Files that are named after parameters supply the rest.
 */
export async function readSecret(folder: string): Promise<ConnectionParameters> {
  // Skip `service`: in a Secret, it more likely refers to a Kubernetes Service.
  const names = [...PARAMETERS.keys(), 'uri', 'username', 'database'].filter(
    (name) => name !== 'service',
  )
  const entries = await Promise.all(
    names.map(async (name) => [name, await readValue(folder, name)] as const),
  )
  const { uri, username, database, ...files } = Object.fromEntries(
    entries.filter(([, value]) => value !== ''),
  )
  const parameters: ConnectionParameters = {
    ...(database !== undefined && { dbname: database }),
    ...(uri === undefined && { port: '5432' }),
    ...files,
    ...(username !== undefined && { user: username }),
  }
  if (uri === undefined && parameters.host === undefined) {
    throw invalidSecret(folder, 'has neither a file uri nor a file host')
  }
  // Each of these files contains either PEM data or the name of a PEM file.
  for (const name of ['sslrootcert', 'sslcert', 'sslkey', 'sslcrl'] as const) {
    const value = parameters[name]
    if (value === undefined || value === 'system') continue
    parameters[name] = pathIn(folder, value.includes('-----BEGIN') ? name : value)
  }
  // After a change of the password, the URL may still hold the old one.
  const { password } = parameters
  return { ...parameters, ...readUrl(uri ?? 'postgres://'), ...(password && { password }) }
}

/**
 * Resolves `name` in `folder`. Masks a relative name if no such file exists, because it may be a
 * key in base64. Errors would print it, since they show any path whose folder exists.
 */
function pathIn(folder: string, name: string): string {
  const path = resolve(folder, name)
  return isAbsolute(name) || existsSync(path) ? path : resolve(folder, MASK)
}

/** Reads a section of the user's service file, or else of the system's. */
export async function readService(name: string): Promise<ConnectionParameters> {
  const { PGSERVICEFILE, PGSYSCONFDIR = '/etc/postgresql-common' } = process.env
  const system = join(PGSYSCONFDIR, 'pg_service.conf')
  for (const file of [
    PGSERVICEFILE || homeFile('.pg_service.conf'),
    existsSync(system) && system,
  ]) {
    if (!file) continue
    const text = await readSetting('the service file (PGSERVICEFILE)', file, readRegularFile)
    const lines = text.split('\n').map((line) => line.trim())
    const start = lines.findIndex((line) => line.startsWith(`[${name}]`))
    if (start === -1) continue
    const parameters: Record<string, string> = {}
    for (const [i, line] of lines.entries()) {
      if (i <= start || line === '' || line.startsWith('#')) continue
      if (line.startsWith('[')) break
      const [, key = '', value = ''] = /^(\w+)=(.*)$/.exec(line) ?? []
      if (!PARAMETERS.has(key) || key === 'service') {
        throw new StoreError(
          `line ${i + 1} of the service file ${file} must be parameter=value; LDAP and nested services are not supported`,
        )
      }
      parameters[key] ??= value
    }
    return parameters
  }
  throw new StoreError(
    `no service file defines the service "${name}" (PGSERVICE). Set PGSERVICEFILE`,
  )
}

const PASSFILE_LINE = new RegExp(
  `^${Array(5)
    .fill(String.raw`((?:\\.|[^:\\])*)`)
    .join(':')}`,
)

/**
 * Looks a password up in a file such as ~/.pgpass. `keys` lists the values that match in each
 * column.
 */
export async function readPassfile(
  file: string,
  keys: readonly [hosts: string[], ports: string[], databases: string[], users: string[]],
): Promise<string | undefined> {
  if (((await stat(file)).mode & 0o077) !== 0) {
    throw new StoreError(`other users have access to the passfile ${file}. Give it the mode 0600`)
  }
  const unescape = (text = '') => text.replace(/\\(.)/g, '$1')
  const text = await readSetting('the passfile', file, readRegularFile)
  for (const line of text.split(/\r?\n/)) {
    const columns = PASSFILE_LINE.exec(line)?.slice(1)
    if (columns === undefined) continue
    if (keys.every((key, i) => columns[i] === '*' || key.includes(unescape(columns[i])))) {
      return unescape(columns[4])
    }
  }
  return undefined
}
