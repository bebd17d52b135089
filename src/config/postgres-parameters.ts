/**
 * The connection parameters of libpq, up to PostgreSQL 18, and what the proxy does with each. Pure.
 */
import { MASK } from '../base/secrets.ts'

interface Parameter {
  readonly variable?: string
  /** The values that the proxy honours. It refuses others. */
  readonly values?: { readonly pattern: RegExp; readonly error: string }
  /**
   * The parameter is accepted with a warning. It affects neither which database is opened nor how
   * the connection is protected.
   */
  readonly ignored?: true
  /** The value is a path. Users may paste a secret there by mistake. */
  readonly isPath?: true
}

function oneOf(values: readonly string[], reason?: string) {
  const error = `must be ${values.join(' or ')}${reason === undefined ? '' : `, because ${reason}`}`
  return { pattern: new RegExp(`^(${values.join('|').replaceAll('.', '\\.')})$`), error }
}

const TLS_VERSION = { pattern: /^TLSv1(\.[123])?$/i, error: 'must be a version such as TLSv1.3' }
const SCRAM_KEY = { pattern: /^$/, error: 'is not supported; give a password' }
const METHOD = '(password|md5|gss|sspi|scram-sha-256|oauth|none)'
const METHODS = {
  pattern: new RegExp(`^(!?)${METHOD}(,\\1${METHOD})*$`),
  error: 'must list methods such as scram-sha-256, either all with ! or all without',
}

const TABLE = {
  // Which database is opened.
  service: { variable: 'PGSERVICE' },
  host: { variable: 'PGHOST' },
  hostaddr: { variable: 'PGHOSTADDR' },
  port: { variable: 'PGPORT' },
  dbname: { variable: 'PGDATABASE' },
  user: { variable: 'PGUSER' },
  options: { variable: 'PGOPTIONS' },
  target_session_attrs: {
    variable: 'PGTARGETSESSIONATTRS',
    values: oneOf(['any', 'read-write', 'primary', 'prefer-standby'], 'the proxy writes'),
  },
  replication: { values: oneOf(['0', 'false', 'off', 'no'], 'the proxy needs a normal session') },

  // Authentication.
  password: { variable: 'PGPASSWORD' },
  passfile: { variable: 'PGPASSFILE', isPath: true },
  require_auth: { variable: 'PGREQUIREAUTH', values: METHODS },
  channel_binding: {
    variable: 'PGCHANNELBINDING',
    values: oneOf(['disable', 'prefer', 'require']),
  },
  requirepeer: { variable: 'PGREQUIREPEER' },
  scram_client_key: { values: SCRAM_KEY },
  scram_server_key: { values: SCRAM_KEY },

  // Encryption.
  sslmode: {
    variable: 'PGSSLMODE',
    values: oneOf(['disable', 'allow', 'prefer', 'require', 'verify-ca', 'verify-full']),
  },
  // Older ways to require TLS.
  ssl: { values: oneOf(['true', '1', 'false', '0']) },
  requiressl: { values: oneOf(['1', '0']) },
  sslnegotiation: { variable: 'PGSSLNEGOTIATION', values: oneOf(['postgres', 'direct']) },
  sslrootcert: { variable: 'PGSSLROOTCERT', isPath: true },
  sslcrl: { variable: 'PGSSLCRL', isPath: true },
  sslcrldir: { variable: 'PGSSLCRLDIR', isPath: true },
  sslcert: { variable: 'PGSSLCERT', isPath: true },
  sslkey: { variable: 'PGSSLKEY', isPath: true },
  sslpassword: {},
  sslcertmode: {
    variable: 'PGSSLCERTMODE',
    values: oneOf(
      ['disable', 'allow'],
      'the proxy cannot tell whether a certificate was requested',
    ),
  },
  sslsni: { variable: 'PGSSLSNI' },
  ssl_min_protocol_version: { variable: 'PGSSLMINPROTOCOLVERSION', values: TLS_VERSION },
  ssl_max_protocol_version: { variable: 'PGSSLMAXPROTOCOLVERSION', values: TLS_VERSION },
  gssencmode: {
    variable: 'PGGSSENCMODE',
    values: oneOf(['disable', 'prefer'], 'the proxy does not support GSSAPI'),
  },

  // The session. The last four are parameters of node-postgres.
  min_protocol_version: { variable: 'PGMINPROTOCOLVERSION', values: oneOf(['3.0']) },
  max_protocol_version: { variable: 'PGMAXPROTOCOLVERSION' },
  connect_timeout: { variable: 'PGCONNECT_TIMEOUT' },
  application_name: { variable: 'PGAPPNAME' },
  fallback_application_name: {},
  keepalives: {},
  keepalives_idle: {},
  statement_timeout: {},
  lock_timeout: {},
  idle_in_transaction_session_timeout: {},
  query_timeout: {},

  client_encoding: { variable: 'PGCLIENTENCODING', ignored: true },
  load_balance_hosts: { variable: 'PGLOADBALANCEHOSTS', ignored: true },
  keepalives_interval: { ignored: true },
  keepalives_count: { ignored: true },
  tcp_user_timeout: { ignored: true },
  sslcompression: { variable: 'PGSSLCOMPRESSION', ignored: true },
  sslkeylogfile: { ignored: true },
  // These matter only if the server asks for GSSAPI or OAuth. Such a login fails.
  krbsrvname: { variable: 'PGKRBSRVNAME', ignored: true },
  gsslib: { variable: 'PGGSSLIB', ignored: true },
  gssdelegation: { variable: 'PGGSSDELEGATION', ignored: true },
  oauth_issuer: { ignored: true },
  oauth_client_id: { ignored: true },
  oauth_client_secret: { ignored: true },
  oauth_scope: { ignored: true },
} satisfies Record<string, Parameter>

export const PARAMETERS: ReadonlyMap<string, Parameter> = new Map(Object.entries(TABLE))

/** An empty value selects the default, and hides the parameter's variable. */
export type ConnectionParameters = { [name in keyof typeof TABLE]?: string }

/**
 * Matches misspellings, and other drivers' names, of the parameters that select the database or
 * protect the connection.
 */
const SIGNIFICANT =
  /^(ssl|tls|gss|require|channel|(use|enable).?(ssl|tls|channel))|^(db|database|user|host|server|service|port|socket|connectionstring)[-_]?(name|addr|number|file)?$/i

/** Precedes the name of an unknown parameter that may be a part of a password. */
export const UNPRINTABLE = '\0'

/** One message for each parameter that the proxy cannot honour. No message contains a value. */
export function parameterErrors(parameters: ConnectionParameters): string[] {
  return Object.entries(parameters).flatMap(([name, value]) => {
    const known = PARAMETERS.get(name)
    if (known === undefined) {
      if (!SIGNIFICANT.test(name.replace(UNPRINTABLE, ''))) return []
      return `the parameter ${labelOf(name)} is unknown; use the name that psql takes, such as dbname or sslmode`
    }
    if (value === '' || known.values === undefined || known.values.pattern.test(value)) return []
    return `the parameter ${labelOf(name)} ${known.values.error}`
  })
}

export function ignoredParameters(parameters: ConnectionParameters): string[] {
  return Object.keys(parameters)
    .filter((name) => !PARAMETERS.has(name) || PARAMETERS.get(name)?.ignored)
    .map(labelOf)
}

function labelOf(name: string): string {
  if (name.startsWith(UNPRINTABLE)) return `${MASK} (perhaps part of a password with & or ?)`
  const variable = PARAMETERS.get(name)?.variable
  return variable === undefined ? name : `${name} (${variable})`
}
