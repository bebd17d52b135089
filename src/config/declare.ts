/** The patterns in a route's `declare`. They describe scopes, in the syntax of paths. Pure. */
import { parsePath, type PathPattern, type PatternError } from './pattern.ts'

/** Adds a leading slash if it is missing. Unlike a path, a scope need not begin with one. */
export function asPath(scope: string): string {
  return scope.startsWith('/') ? scope : `/${scope}`
}

export function parseDeclared(text: string): PathPattern | PatternError {
  if (text === '') return { error: 'a scope must not be empty' }
  const pattern = parsePath(asPath(text))
  if ('error' in pattern) return pattern
  if (pattern.rest) {
    return {
      error: 'a scope cannot end in /**; leave that out, or write {name**} for several segments',
    }
  }
  if (pattern.segments.some(({ kind }) => kind === 'any')) {
    return { error: 'a scope cannot use *; give the segment a {name}' }
  }
  return pattern
}
