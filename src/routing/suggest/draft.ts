/** Routes as YAML text, and a router that loads that text as the configuration would. */
import { parse } from 'yaml'
import { memoize } from '../../base/memoize.ts'
import type { Route } from '../../config/config.ts'
import { hasOwnScope, routes as routesSchema, scopeOf } from '../../config/routes.ts'
import { ONCE } from '../../config/values.ts'
import { RequestHeaders } from '../../http/headers.ts'
import { Routes, type Resolution } from '../route.ts'
import type { CompiledRoute } from '../scope.ts'
import { hasUnknownMethod, MAX_CACHED_WRITES, type UnroutedWrite } from './writes.ts'

export interface RouteSuggestion {
  /** One line of YAML in flow style. It belongs after "- " at the end of `routes`, in the order returned. */
  readonly route: string
  /**
   * - `narrow`: a scope for each id.
   * - `wide`: one scope for everything below a prefix, which is safe and can be split.
   * - `pass`: methods that only read.
   */
  readonly kind: 'narrow' | 'wide' | 'pass'
  /** The scope of one of its writes. Absent for `pass`. */
  readonly scope?: string
}

/** A suggestion that is not verified yet. */
export type Draft = Omit<RouteSuggestion, 'scope'>

export const MAX_SUGGESTIONS = 6
export const MAX_CACHED_ROUTERS = 16

type Value = string | boolean | readonly string[] | Readonly<Record<string, string>>

/** Leaves out the settings that are false or empty. */
export function draft(kind: Draft['kind'], settings: Readonly<Record<string, Value>>): Draft {
  const entries = Object.entries(settings)
    .map(([key, value]) => `${key}: ${formatValue(value)}`)
    .filter((entry) => !/: (?:false|\[\]|\{ {2}\})$/.test(entry))
  return { kind, route: `{ ${entries.join(', ')} }` }
}

function formatValue(value: Value): string {
  if (typeof value === 'boolean') return String(value)
  if (typeof value === 'string') return quote(value)
  if (Array.isArray(value)) return `[${value.map(quote).join(', ')}]`
  const entries = Object.entries(value).map(([key, text]) => `'${key}': ${quote(text)}`)
  return `{ ${entries.join(', ')} }`
}

/** A YAML scalar in printable ASCII. */
function quote(text: string): string {
  if (/^(?:pass|(?!TRUE|FALSE|NULL)[A-Z]+)$/.test(text)) return text
  if (/^[ -~]*$/.test(text)) return `'${text.replaceAll("'", "''")}'`
  const escape = (unit: string) => `\\u${unit.charCodeAt(0).toString(16).padStart(4, '0')}`
  return JSON.stringify(text).replace(/[^ -~]/g, escape)
}

export function toYaml(drafts: readonly Draft[]): string {
  return drafts.map(({ route }) => `- ${route}\n`).join('')
}

export interface Router {
  /** The routes from the text. */
  readonly added: readonly CompiledRoute[]
  resolve(write: UnroutedWrite): Resolution
}

const NO_HEADERS = new RequestHeaders([])

/** Loads a list of routes as the configuration would. If one is invalid, all are left out. */
export function createRouter(yaml: string, earlier: readonly Route[]): Router {
  const parsed = routesSchema.safeParse(parse(yaml), ONCE).data ?? []
  const added = parsed.map((one) => (hasOwnScope(one) ? { ...one, scope: scopeOf(one) } : one))
  const routes = new Routes({ routes: [...earlier, ...added], tokenHeader: '' })
  // A long path with unusual characters can take a millisecond.
  const resolve = memoize(MAX_CACHED_WRITES, (line) => {
    const space = line.indexOf(' ')
    const [method, path] = [line.slice(0, space), line.slice(space + 1)]
    return method === ''
      ? routes.resolveUpgrade(path, NO_HEADERS)
      : routes.resolve(method, path, NO_HEADERS)
  })
  return {
    added: routes.all.slice(earlier.length),
    resolve: (write) => resolve(`${hasUnknownMethod(write) ? '' : write.method} ${write.path}`),
  }
}

export const compileAlone = memoize(MAX_CACHED_ROUTERS, (yaml) => createRouter(yaml, []))
