/**
 * Suggests routes for requests that the proxy treats as writes, but whose method or path suggests
 * that they only read. Pure.
 */
import { unique } from '../../base/lists.ts'
import { isReadOnly } from '../../model/methods.ts'
import type { Config, Route } from '../../config/config.ts'
import type { Suggestion } from '../findings/finding.ts'
import { resolveExample } from '../../evidence/routes/example.ts'
import type { Routes } from '../../core/routing/route.ts'
import { summarize } from './configured.ts'
import {
  compileAlone,
  draft,
  MAX_SUGGESTIONS,
  settingsOf,
  toYaml,
  type DraftSettings,
} from './draft.ts'
import { isPlain, splitPath, splitPattern, type UnroutedWrite } from './writes.ts'

/**
 * Suggests a route for the start of `routes`, or undefined if there is no suitable one. A request
 * that was also seen with a token may write, as `POST /query` does with `DROP`. So if it is fenced
 * now, it stays fenced whenever it carries a token.
 */
export function suggestPassing(
  read: UnroutedWrite,
  hasToken: boolean,
  config: Config,
  routes: Routes,
): Suggestion | undefined {
  const { fencing, allow } = summarize(config)
  const methods = [read.method]
  const segments = isReadOnly(read.method) ? ['**'] : splitPath(read.path).map(generalize)
  // With a wildcard as its last segment, the route would also let other requests pass.
  if (segments.at(-1) === '*') return undefined
  const own = { path: `/${segments.join('/')}`, methods }
  const resolution = resolveExample(routes, read)
  let settings: DraftSettings | undefined = { ...own, mode: 'pass', allow }
  if (hasToken && resolution.kind === 'write') {
    const route = resolution.route.config
    if (route.missingToken === 'pass') return undefined
    const path = narrowPath(route.path, segments)
    settings = path === undefined ? undefined : { path, methods, ...rulesOf(route, config) }
  } else if (hasToken && !isReadOnly(read.method)) {
    const declare = patternsOf(fencing)
    // If all fencing routes only observe, the new route must not enforce either.
    const observes = !config.observe && fencing.every(({ mode }) => mode === 'observe')
    const mode = observes ? 'observe' : undefined
    settings = declare && { ...own, declare, missingToken: 'pass', mode, allow }
  }
  if (
    settings === undefined ||
    hides(settings.path, read.method, routes.routeOf(resolution)?.config)
  )
    return undefined
  const suggestion = draft(settings['mode'] === 'pass' ? 'pass' : 'optional', settings)
  return 'detail' in compileAlone(toYaml([suggestion]))(read) ? undefined : suggestion
}

/**
 * Whether the new route would shadow `route` completely. A route that never matches is an error, so
 * the user has to change `route` instead.
 */
function hides(path: string, method: string, route: Route | undefined): boolean {
  const shapeOf = (text: string) => text.replace(/\{[^}]*\}/g, '*')
  return route?.methods?.join() === method && shapeOf(route.path) === shapeOf(path)
}

/** Ids, and text that a pattern cannot hold, become `*`. */
function generalize(segment: string): string {
  return isPlain(segment) && !/^(?:\d+|[\da-f-]{20,})$/i.test(segment) ? segment : '*'
}

/**
 * Extends a route's path with the further segments of the request. The route's own segments stay,
 * because its scope refers to their placeholders.
 */
function narrowPath(path: string, segments: readonly string[]): string | undefined {
  if (segments[0] === '**') return path
  const head = splitPattern(path)
  const narrowed = [...head, ...segments.slice(head.length)]
  const isExact = !path.includes('**}') && narrowed.at(-1) === segments.at(-1)
  return isExact ? `/${narrowed.join('/')}` : undefined
}

function rulesOf(route: Route, { observe }: Config): object {
  const rules = Object.entries(settingsOf(route)).filter(
    ([key]) => key !== 'path' && key !== 'methods',
  )
  // With `--observe`, the mode comes from the flag. In the file, it would outlast the flag.
  return { ...Object.fromEntries(rules), missingToken: 'pass', ...(observe && { mode: undefined }) }
}

/**
 * The scopes of the routes, as patterns of `declare`. Undefined if those would spell a scope
 * differently.
 */
function patternsOf(routes: readonly Route[]): string[] | undefined {
  if (routes.length > MAX_SUGGESTIONS || routes.some((route) => route.caseInsensitive))
    return undefined
  const patterns = routes.flatMap(({ path, scope, declare = [] }) => {
    const typed = (name: string) =>
      path.match(/\{[^}]*\}/g)?.find((text) => text.replace(/[:*][^}]*/, '') === name) ?? name
    return scope === undefined ? declare : [scope.replace(/\{[^}]*\}/g, typed), ...declare]
  })
  return unique(patterns)
}
