import { isIP } from 'node:net'
import { SCOPE_HEADER } from '../../client/headers.ts'
import { RUNS_VARIABLE, listRuns } from './nesting.ts'
import type { Ownership } from './ownership.ts'
import type { RunSettings } from './settings.ts'
import { hostnameOf } from './transport.ts'

/** The command's environment. `local` is the forwarder's URL. */
export function commandEnvironment(
  env: NodeJS.ProcessEnv,
  local: URL,
  ownership: Ownership,
  settings: RunSettings,
): NodeJS.ProcessEnv {
  const { leases, headers } = ownership
  const { url, host, isHttpProxy, client } = settings
  const proxied = isHttpProxy
    ? [hostnameOf(url), host?.replace(/:\d+$/, '') ?? hostnameOf(url)]
    : []
  // Adds the local URL's address to a `no_proxy` list, so that requests to it bypass the site's
  // HTTP proxy. If `run` is itself the HTTP proxy, also removes the entries that may cover the
  // fenced host.
  const exempt = (list = '') => {
    const entries = [...list.split(/[\s,]+/), hostnameOf(local)].filter(
      (entry) => entry !== '' && !proxied.some((name) => mayCover(entry, name)),
    )
    return entries.includes('*') ? '*' : entries.join(',')
  }
  return {
    ...env,
    FENCING_URL: local.origin,
    FENCING_TOKEN: headers[client.tokenHeader],
    FENCING_SCOPE: leases.length === 1 ? leases[0]?.scope : headers[SCOPE_HEADER],
    [RUNS_VARIABLE]: listRuns(env, local, ownership, settings),
    FENCING_KEY: undefined,
    no_proxy: exempt(env['no_proxy'] ?? env['NO_PROXY']),
    NO_PROXY: exempt(env['NO_PROXY'] ?? env['no_proxy']),
    ...(isHttpProxy && { http_proxy: local.origin, HTTP_PROXY: local.origin }),
  }
}

/** Whether some program would take this entry of `no_proxy` to include `hostname`. */
function mayCover(entry: string, hostname: string): boolean {
  if (entry.includes('/')) return isIP(hostname) !== 0
  const name = isIP(entry) === 0 ? entry.replace(/^\*?\.?\[?|\]?(:\d+)?$/g, '') : entry
  return hostname.toLowerCase().endsWith(name.toLowerCase())
}
