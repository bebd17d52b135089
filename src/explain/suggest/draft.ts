/** Routes as YAML text, and a router that loads that text as the configuration would. */
import { parse } from 'yaml'
import * as z from 'zod'
import { memoize } from '../../base/memoize.ts'
import { unicodeEscaped } from '../../base/text.ts'
import type { Route } from '../../config/config.ts'
import { flowYaml } from '../../config/flow-yaml.ts'
import { hasOwnScope, routes as routesSchema, scopeTemplateOf } from '../../config/routes.ts'
import { ONCE } from '../../config/values.ts'
import { Routes, type Resolution } from '../../core/routing/route.ts'
import type { Suggestion } from '../findings/finding.ts'
import { resolveExample } from '../../evidence/routes/example.ts'
import { hasUnknownMethod, MAX_CACHED_WRITES, type UnroutedWrite } from './writes.ts'

/** A route with the keys and units of the configuration file. */
export type DraftSettings = Readonly<Record<string, unknown>> & { readonly path: string }

export const MAX_SUGGESTIONS = 6
export const MAX_CACHED_ROUTERS = 16

/** The settings of a configured route, for a new route that is to treat its writes alike. */
export function settingsOf(route: Route): DraftSettings {
  const [settings] = z.encode(routesSchema, [route] as z.output<typeof routesSchema>)
  return { ...settings, path: route.path }
}

const DEFAULT =
  /^(?:\w+: (?:false|\{ {2}\})|allow: \[\]|missingToken: reject|repeat: many|mode: enforce)$/

/** Formats a route as a suggestion, without the settings that have their default value. */
export function draft(kind: Suggestion['kind'], settings: DraftSettings): Suggestion {
  const { path, scope, declare } = settings
  const isImplied = declare === undefined && scope === scopeTemplateOf({ path })
  const entries = Object.entries({ ...settings, scope: isImplied ? undefined : scope })
    .filter(([, value]) => value !== undefined)
    .map(([key, value]) => `${key}: ${flowYaml(value, quote)}`)
    .filter((entry) => !DEFAULT.test(entry))
  return {
    kind,
    route: `{ ${entries.join(', ')} }`,
    ...(entries.length === 1 && { pattern: path }),
  }
}

/** A YAML scalar in printable ASCII. */
function quote(text: string): string {
  if (/^(?:pass|reject|many|enforce|observe|(?!TRUE|FALSE|NULL)[A-Z]+)$/.test(text)) return text
  if (/^[ -~]*$/.test(text)) return `'${text.replaceAll("'", "''")}'`
  return JSON.stringify(text).replace(/[^ -~]/g, unicodeEscaped)
}

export function toYaml(drafts: readonly Suggestion[]): string {
  return drafts.map(({ route }) => `- ${route}\n`).join('')
}

export type Router = (write: UnroutedWrite) => Resolution

/** Loads a list of routes as the configuration would. If one is invalid, all are left out. */
export function createRouter(yaml: string, earlier: readonly Route[]): Router {
  const parsed = routesSchema.safeParse(parse(yaml), ONCE).data ?? []
  const added = parsed.map((one) =>
    hasOwnScope(one) ? { ...one, scope: scopeTemplateOf(one) } : one,
  )
  const routes = new Routes({ routes: [...earlier, ...added], tokenHeader: '' })
  // Cached, because resolving a long path with unusual characters can take a millisecond.
  const resolve = memoize(MAX_CACHED_WRITES, (line) => {
    const space = line.indexOf(' ')
    const [method, path] = [line.slice(0, space), line.slice(space + 1)]
    return resolveExample(routes, { method, path, isUpgrade: method === '' })
  })
  return (write) => resolve(`${hasUnknownMethod(write) ? '' : write.method} ${write.path}`)
}

export const compileAlone = memoize(MAX_CACHED_ROUTERS, (yaml) => createRouter(yaml, []))
