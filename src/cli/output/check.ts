/**
 * What `fencing-proxy check` says about the routes, the files for TLS, and the paths given to it.
 */
import { stringify } from 'yaml'
import { REFUSALS } from '../../http/problems.ts'
import { CertificateError, readPem } from '../../http/net/certificate.ts'
import type { Config } from '../../config/config.ts'
import { withoutPassword } from '../../config/postgres-url.ts'
import { formatSize } from '../../config/size.ts'
import { RequestHeaders } from '../../http/headers.ts'
import { Planner, type Plan } from '../../core/proxy/plan.ts'
import { tokenHeaderOf } from '../../core/proxy/token-header.ts'
import { Routes, type Resolution } from '../../core/routing/route.ts'
import type { CompiledRoute } from '../../core/routing/scope.ts'
import { hiddenRoutes, nestedScopes, startWarnings } from '../../explain/routes/warnings.ts'
import { keyFileWarnings } from '../../server/client-keys.ts'

export const yamlOf = (settings: unknown) => stringify(settings, { lineWidth: 0 })

export const routesOf = ({ routes, token }: Config) =>
  new Routes({ routes, tokenHeader: token.header.toLowerCase() })

export async function checkWarnings(config: Config): Promise<string[]> {
  const routes = routesOf(config)
  return [
    ...startWarnings(config, routes),
    ...hiddenRoutes(routes),
    ...nestedScopes(routes),
    ...(await unusableFiles(config)),
    ...(await keyFileWarnings(config)),
  ]
}

/**
 * A warning for each unusable set of TLS files. This is not a configuration error: the files may be
 * on another machine, or be created later.
 */
async function unusableFiles({ tls, upstream }: Config): Promise<string[]> {
  const warnings: string[] = []
  for (const [key, files] of Object.entries({ tls, 'upstream.tls': upstream.tls })) {
    if (files === undefined) continue
    await readPem(files).catch((error: unknown) => {
      if (!(error instanceof CertificateError)) throw error
      warnings.push(
        `${key}.${error.setting}: ${error.message}. The proxy cannot start until this is fixed.`,
      )
    })
  }
  return warnings
}

/** Whether `store.url` contains a password. `check` masks that password in its output. */
export function hasPassword({ store }: Config): boolean {
  return (
    store.type === 'postgres' && store.url !== undefined && withoutPassword(store.url) !== store.url
  )
}

/**
 * One line for each path in `words`. A method may precede a path, in the same argument or a
 * separate one.
 */
export function explainPaths(config: Config, words: readonly string[]): string[] {
  const planner = new Planner(config, routesOf(config), tokenHeaderOf(config))
  const lines: string[] = []
  let method: string | undefined
  for (const word of words.flatMap((text) => text.trim().split(/\s+/))) {
    if (/^[a-z-]+$/i.test(word)) {
      method = word.toUpperCase()
      continue
    }
    // Percent-encode the typed path, as an HTTP client would.
    const target = word.replace(/[^\x21-\x7e]+/g, encodeURIComponent)
    // A path without a method stands for any write. It is planned as an upgrade, which counts as
    // one.
    const bare = {
      method: method ?? 'GET',
      isUpgrade: method === undefined,
      target,
      headers: headersFor(undefined),
    }
    const first = planner.resolve(bare)
    const head = first.kind === 'refused' ? { ...bare, headers: headersFor(first.route) } : bare
    const asked = method === undefined ? word : `${method} ${word}`
    lines.push(`${asked}: ${explain(planner.resolve(head), planner.plan(head))}`)
    method = undefined
  }
  return lines
}

/**
 * Makes up a value for each header that the route's scope uses: an example of the header's type, or
 * else a placeholder with its name.
 */
function headersFor(route: CompiledRoute | undefined): RequestHeaders {
  const values = new Map([['host', 'host']])
  for (const part of route?.scope ?? []) {
    if (part.kind === 'header')
      values.set(part.name, part.values?.example ?? `{header.${part.name}}`)
  }
  return new RequestHeaders([...values].flat())
}

function explain(resolution: Resolution, plan: Plan): string {
  switch (resolution.kind) {
    case 'read':
      return 'forwarded unfenced, as a read'
    case 'pass':
      return `forwarded unfenced, by route ${resolution.route.label}`
    case 'write': {
      const { label, config } = resolution.route
      const methods = config.methods === undefined ? '' : ` for ${config.methods.join(', ')}`
      const buffer = plan.rules?.mode === 'enforce' ? plan.rules.buffer : 0
      const buffered = buffer === 0 ? '' : `, buffered up to ${formatSize(buffer)}`
      const scopes = [
        ...(resolution.scope === undefined ? [] : [`scope ${resolution.scope}`]),
        ...(config.declare === undefined ? [] : [`declared scopes ${config.declare.join(', ')}`]),
      ]
      return `${scopes.join(' and ')}, by route ${label}${methods}${buffered}`
    }
    case 'unmatched': {
      const why = `${REFUSALS.unmatched.status} unmatched. ${resolution.detail}`
      if (plan.kind !== 'forward') return why
      return plan.isExempt === true
        ? 'forwarded unfenced: no route covers it, and unmatchedWrites is pass'
        : `forwarded, though it would be ${why}`
    }
    case 'refused': {
      const { result, detail, route } = resolution
      const known = route === undefined ? '' : `, by route ${route.label}`
      const why = `${REFUSALS[result].status} ${result}${known}. ${detail}`
      return plan.kind === 'forward' ? `forwarded, though it would be ${why}` : why
    }
    default:
      return resolution satisfies never
  }
}
