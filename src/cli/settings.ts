/** How commands load the configuration, and report its errors. */
import { loadConfig, type Config, type Loaded } from '../config/config.ts'
import { formatConfigError, MISSING, type ConfigError } from '../config/errors.ts'
import { NO_LEADING_SLASH } from '../config/pattern.ts'
import { fileOf, type Flags, type Sources } from '../config/sources.ts'
import type { Host } from './host.ts'
import { isNpmStart, serveCommand } from './invocation.ts'

const START = `${serveCommand(process.env).join(' ')} --upstream http://127.0.0.1:9000`
/** Without `--`, npm 10 and 11 treat the flags as their own, and pass on at most their values. */
const NPM_HINT = isNpmStart(process.env)
  ? 'With npm start, put -- before the flags, or npm does not pass them on.\n'
  : ''
const FILE_HINT = 'To use a configuration file, pass --config FILE.\n'
const IN_FILE_HINT = 'Or set upstream.url and routes in the configuration file.\n'
const UPSTREAM_HINT =
  'Set upstream.url in the configuration file, or add --upstream http://127.0.0.1:9000.\n'
const NEEDED = `The upstream URL and what to fence are required. To fence every write under the name of its worker's lock:
  ${START} --declare maintenance
Or, to take each scope from the path:
  ${START} --scope '/jobs/{job:int}/**'
To see the writes first, add --observe. It needs neither flag, and fences nothing.
`

export interface SettingFlags extends Flags {
  readonly config?: string | undefined
}

export function loadSettings(
  { config, ...flags }: SettingFlags,
  options: Pick<Sources, 'text' | 'ignoresListen'> = {},
): Loaded {
  return loadConfig({ file: config, env: process.env, flags, ...options })
}

/**
 * Loads the configuration for a command that only opens the store. If it is invalid, reports the
 * errors and returns undefined.
 */
export function loadStoreSettings(
  host: Host,
  config: string | undefined,
  data?: string,
): Config | undefined {
  // These commands do not listen, so they need no real `advertise` address.
  const env = { FENCING_PROXY_ADVERTISE: '127.0.0.1:8080', ...process.env }
  const sources = { file: config, env, ignoresListen: true }
  let loaded = loadConfig({ ...sources, flags: { data } })
  if (!loaded.ok && loaded.errors.every(isNeeded)) {
    // These commands forward nothing, so placeholders can replace a missing upstream or routes.
    const lacksRoutes = loaded.errors.some(({ path }) => path === 'routes')
    const any = { upstream: 'http://127.0.0.1', scope: lacksRoutes ? ['/**'] : undefined }
    loaded = loadConfig({ ...sources, flags: { ...any, data } })
  }
  if (loaded.ok) return loaded.config
  reportConfigErrors(host, loaded.errors, config)
  return undefined
}

const MAX_SHOWN = 100

/** `config` is the value of `--config`. */
export function reportConfigErrors(
  host: Host,
  errors: readonly ConfigError[],
  config?: string,
): void {
  const number = errors.length === 1 ? 'an error' : `${errors.length} errors`
  host.fail('usage', `${number} in the configuration; nothing was started`)
  for (const error of errors.slice(0, MAX_SHOWN)) {
    process.stderr.write(`  ${formatConfigError(error)}\n`)
  }
  if (errors.length > MAX_SHOWN) process.stderr.write(`  and ${errors.length - MAX_SHOWN} more\n`)
  const notPath = errors.find(isNameAsPath)
  if (notPath !== undefined) {
    const declare = notPath.from === '--scope' ? '--declare' : 'FENCING_PROXY_DECLARE'
    process.stderr.write(`For the name of a lock, use ${declare} instead.\n`)
  }
  const lacks = (path: string) => errors.some((one) => one.path === path && one.found === MISSING)
  const hasFile = fileOf({ file: config, env: process.env }) !== undefined
  // A file's routes exclude the flags that `NEEDED` suggests.
  if (hasFile && !lacks('routes')) {
    if (lacks('upstream.url')) process.stderr.write(`${UPSTREAM_HINT}${NPM_HINT}`)
  } else if (lacks('routes') || lacks('upstream.url')) {
    process.stderr.write(`${NEEDED}${hasFile ? IN_FILE_HINT : FILE_HINT}${NPM_HINT}`)
  }
}

/** Does not repeat the arguments, because one may be a URL with a password. */
export function reportStrayArguments(host: Host, config: string | undefined): void {
  host.fail('usage', 'too many arguments for serve; each value needs its own flag, as in:')
  const fileHint = config === undefined ? FILE_HINT : ''
  process.stderr.write(`  ${START} --declare maintenance\n${fileHint}${NPM_HINT}`)
}

/**
 * Whether a lock's name was given to `--scope`, which expects a path here. The mistake is easy to
 * make, because `run --scope` does take the name of a lock.
 */
function isNameAsPath({ from, allowed }: ConfigError): boolean {
  return (
    allowed === NO_LEADING_SLASH && (from === '--scope' || from.endsWith('FENCING_PROXY_SCOPE'))
  )
}

/** Whether the error is about a missing upstream or missing routes. */
function isNeeded({ path, found }: ConfigError): boolean {
  return found === MISSING && (path === 'upstream.url' || path === 'routes')
}
