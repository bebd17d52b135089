/** Matches the scopes that clients declare against the patterns in a route's `declare`. Pure. */
import { unique } from '../../base/lists.ts'
import type { Route } from '../../config/config.ts'
import { asPath } from '../../config/declare.ts'
import { compileShape, fold, spanIn, valueIn, type Shape } from './shape.ts'
import { ShapeIndex } from './shape-index.ts'

export interface DeclaredPattern {
  readonly shape: Shape
  /** The pattern's leading `/`, or the empty string for scopes such as `job-17`. */
  readonly root: string
}

export function compileDeclared(route: Route): ShapeIndex<DeclaredPattern> {
  const patterns = (route.declare ?? []).map((pattern) => ({
    shape: compileShape({ ...route, path: asPath(pattern) }),
    root: pattern.startsWith('/') ? '/' : '',
  }))
  return new ShapeIndex(patterns)
}

/**
 * The scope that `text` refers to, spelled as if a route had derived it from a path. Undefined if
 * `text` fits no pattern. `text` must be decoded, and in NFC.
 */
export function declaredScope(
  patterns: ShapeIndex<DeclaredPattern>,
  text: string,
): string | undefined {
  const root = text.startsWith('/') ? '/' : ''
  const segments = segmentsOf(text)
  if (segments.some((segment) => NO_NAME.test(segment))) return undefined
  for (const pattern of patterns.matching(segments)) {
    const scope = pattern.root === root ? spell(pattern.shape, segments) : undefined
    if (scope !== undefined) return root + scope
  }
  return undefined
}

/**
 * Whether `text` matches the literals of a pattern, even if its values are invalid. For example,
 * `/jobs/017` resembles `/jobs/{job:int}`.
 */
export function resemblesDeclared(patterns: ShapeIndex<DeclaredPattern>, text: string): boolean {
  const segments = segmentsOf(text)
  return patterns.matching(segments).some(({ shape }) => spanIn(shape, segments) !== 0)
}

/**
 * The scope that `text` refers to once its slashes are corrected. For example, `/nightly` may mean
 * `nightly`, and `jobs/17/` may mean `/jobs/17`.
 */
export function meantDeclared(
  patterns: ShapeIndex<DeclaredPattern>,
  text: string,
): string | undefined {
  const name = text.split('/').filter(Boolean).join('/')
  return declaredScope(patterns, `/${name}`) ?? declaredScope(patterns, name)
}

const MAX_LISTED = 10
const MAX_LISTED_LENGTH = 80

/** Formats patterns for a response. Truncates long patterns and long lists. */
export function listPatterns(patterns: readonly string[]): string {
  const all = unique(patterns)
  const listed = all.slice(0, MAX_LISTED).map(truncate)
  const more = all.length - listed.length
  return listed.join(', ') + (more > 0 ? ` and ${more} more` : '')
}

/** Formats a name that a client has sent, for a response. */
export function quoteName(name: string): string {
  return `"${truncate(name)}"`
}

function truncate(text: string): string {
  return text.length > MAX_LISTED_LENGTH ? `${text.slice(0, MAX_LISTED_LENGTH)}…` : text
}

/** The sentence that tells a client which names these routes allow. */
export function allowedNames(routes: readonly { readonly config: Route }[]): string {
  const patterns = routes.flatMap(({ config }) => config.declare ?? [])
  return `The allowed names are ${listPatterns(patterns)}.`
}

export function segmentsOf(scope: string): string[] {
  return scope === '/' ? [] : asPath(scope).slice(1).split('/')
}

/**
 * Matches a segment that is empty, is `.` or `..`, or contains a control character. No path
 * produces a scope with such a segment, so that scope could only be a second name for a resource.
 */
const NO_NAME = /^\.{0,2}$|\p{Cc}/u

function spell(shape: Shape, segments: readonly string[]): string | undefined {
  const span = spanIn(shape, segments)
  if (span === 0 || span === 'unclear') return undefined
  const spelled = shape.wanted.map((wanted) => (typeof wanted === 'string' ? wanted : ''))
  for (const name of shape.names) {
    const value = valueIn(shape, name, segments, span)
    if (typeof value === 'object') return undefined
    spelled[name.index] = `${name.around?.before ?? ''}${value}${name.around?.after ?? ''}`
  }
  return fold(shape, spelled.join('/'))
}
