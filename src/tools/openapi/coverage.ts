/**
 * Tells what the routes do with each write of an API. It matches path templates, not example
 * values. Pure.
 */
import { keepWaitsOf } from '../../model/settle-advice.ts'
import { READS, type Config } from '../../config/config.ts'
import { valuesOf } from '../../config/pattern.ts'
import { coversMethod, strictest, type Routes } from '../../core/routing/route.ts'
import { onlyObserves } from '../../core/routing/rules.ts'
import type { CompiledRoute } from '../../core/routing/scope.ts'
import { ANYTHING, spanIn, valueIn, type Name } from '../../core/routing/shape.ts'
import { matchUnusual } from '../../core/routing/unusual.ts'
import { isLiteral, routeTypeOf, type Operation, type PathSegment } from './operation.ts'
import { samplePath, Variants } from './variants.ts'

/** `check --json` prints these fields, so their names are public. */
export interface Coverage {
  readonly method: string
  readonly path: string
  readonly result: 'fenced' | 'observed' | 'unfenced' | 'refused'
  readonly route?: string
  readonly scope?: string | undefined
  readonly declare?: readonly string[] | undefined
  /** Why, or under which conditions, the write is refused or unfenced. */
  readonly detail?: string | undefined
  /** An error in the routes, with its remedy. */
  readonly finding?: string | undefined
}

type WriteCoverage = Omit<Coverage, 'method' | 'path'>

const UNMATCHED: Readonly<Record<Config['unmatchedWrites'], WriteCoverage>> = {
  reject: { result: 'refused', detail: 'No route covers it.' },
  pass: {
    result: 'unfenced',
    finding:
      'No route covers it, and unmatchedWrites is pass. Add a route that fences it. If stale writes may pass there, add one with mode: pass.',
  },
}

/** Reads are included if they have a route, except OPTIONS and TRACE. */
export function coverageOf(
  operations: readonly Operation[],
  routes: Routes,
  unmatchedWrites: Config['unmatchedWrites'],
): Coverage[] {
  const variants = new Variants(operations, routes)
  const all = operations.flatMap((operation) => {
    const { method } = operation
    if (method === 'OPTIONS' || method === 'TRACE') return []
    return variants.of(operation).flatMap(({ path, segments, route }): Coverage | [] => {
      if (route === undefined && READS.has(method)) return []
      const ambiguity = ambiguityOf(segments, method, routes)
      if (ambiguity !== undefined) return { method, path, ...ambiguity }
      if (route === undefined) return { method, path, ...UNMATCHED[unmatchedWrites] }
      const outcome = outcomeOn(route, routes, operation, segments)
      const finding = outcome.finding ?? collectionFinding(segments, method, routes, outcome)
      // A format may be a guess, so it gets no finding. `doubtsOf` warns if the formats have
      // different scopes.
      return {
        method,
        path,
        ...outcome,
        finding: operation.format === undefined ? finding : undefined,
      }
    })
  })
  // Remove duplicates, because several formats often share one route.
  return [...new Map(all.map((one) => [JSON.stringify(one), one])).values()]
}

/** What becomes of the write, if the literal text of its path is ambiguous. */
function ambiguityOf(
  segments: readonly PathSegment[],
  method: string,
  { index, all }: Routes,
): WriteCoverage | undefined {
  // encodeURIComponent throws on a lone surrogate.
  const encoded = samplePath(segments).map((text) =>
    encodeURIComponent(text.replace(/\p{Cs}/gu, '\ufffd')),
  )
  const match = matchUnusual(index, `/${encoded.join('/')}`, (one) => coversMethod(one, method))
  if ('route' in match || match.hasNoRoute) return undefined
  const { detail } = match.error
  const route = strictest(match.routes)
  if (!onlyObserves(route?.config.mode, all)) return { result: 'refused', detail }
  const forwarded = `Forwarded, though it would be refused. ${detail}`
  return route === undefined
    ? { result: 'unfenced', detail: forwarded }
    : { result: RESULTS[route.config.mode], route: route.label, detail: forwarded }
}

/**
 * Reports a POST or DELETE on a collection that is not fenced with its members' scopes. Such a
 * request can write the members, as S3's DeleteObjects does.
 */
function collectionFinding(
  segments: readonly PathSegment[],
  method: string,
  { index }: Routes,
  { scope, declare }: WriteCoverage,
): string | undefined {
  if (method !== 'POST' && method !== 'DELETE') return undefined
  // A scope from the query or a header may be that of a member.
  if (scope === undefined || declare !== undefined || /\{(?:query|header)\./.test(scope))
    return undefined
  const members = index
    .matching([...samplePath(segments), ANYTHING])
    .find((route) => coversMethod(route, undefined))
  if (!members?.scope.some((part) => part.kind === 'name' && part.name.index === segments.length))
    return undefined
  return `It can write the resources of ${members.label} without their scopes, so a stale owner can pass. Declare those scopes on its route, or use one scope for the whole collection.`
}

const RESULTS = { enforce: 'fenced', observe: 'observed', pass: 'unfenced' } as const

function outcomeOn(
  route: CompiledRoute,
  { all }: Routes,
  operation: Operation,
  segments: readonly PathSegment[],
): WriteCoverage {
  const { shape, label, config } = route
  const refused = {
    result: onlyObserves(config.mode, all) ? RESULTS[config.mode] : 'refused',
    route: label,
  } as const
  const sample = samplePath(segments)
  const span = spanIn(shape, sample)
  if (span === 'unclear') return { ...refused, detail: 'The path fits the route in two ways.' }

  const conditions = conditionsOf(route, operation)
  let finding: string | undefined
  for (const name of shape.names) {
    const value = valueIn(shape, { ...name, values: undefined }, sample, span) as string
    if (value.split('/').every((text) => text === ANYTHING)) {
      const segment = segments[name.index > shape.long ? name.index + span - 1 : name.index]
      conditions.push(...typeCondition(name, segment))
      continue
    }
    const falls = `"${value.replaceAll(ANYTHING, '{…}')}" falls into {${name.name}}`
    const remedy = `Put a route for this operation before ${label}, with declare or the scope that it writes.${keepWaitsOf(config)}`
    // A regular expression cannot be tried without the parameter's value.
    const isDecidable = !value.includes(ANYTHING) || name.values?.example !== undefined
    const read = valueIn(shape, name, sample, span)
    if (typeof read === 'object' && isDecidable)
      return { ...refused, detail: read.detail, finding: `${falls}. ${remedy}` }
    if (route.scope.some((part) => part.kind === 'name' && part.name === name)) {
      finding ??= `${falls}, so the write gets a scope of its own, and a stale owner can pass. ${remedy}`
    }
  }
  return {
    result: RESULTS[config.mode],
    route: label,
    scope: route.scope.length === 0 ? undefined : config.scope,
    declare: config.declare,
    detail: conditions.length === 0 ? undefined : conditions.join(' '),
    finding,
  }
}

function typeCondition({ name, values }: Name, segment: PathSegment | undefined): string[] {
  if (values === undefined || segment === undefined || isLiteral(segment)) return []
  const type = routeTypeOf(segment)
  if (type !== undefined && values === valuesOf(type)) return []
  return [`Refused unless {${name}} is ${values.description}.`]
}

function conditionsOf({ scope, config }: CompiledRoute, { parameters }: Operation): string[] {
  if (config.mode !== 'enforce') return []
  const conditions = scope.flatMap((part) => {
    if (part.kind !== 'query' && part.kind !== 'header') return []
    const isDescribed = parameters.some(
      ({ location, name }) =>
        location === part.kind && (location === 'header' ? name.toLowerCase() : name) === part.name,
    )
    return isDescribed
      ? []
      : `Refused without {${part.kind}.${part.name}}, which the operation does not describe.`
  })
  if (config.missingToken === 'pass') conditions.push('Unfenced without a token.')
  if (config.missingScope === 'pass') conditions.push('Unfenced without a declared scope.')
  return conditions
}
