/** What routing needs to know about an operation. Pure. */
import type { ValueType } from '../../config/pattern.ts'

export interface Operation {
  readonly method: string
  /** The path as written in the description, without a base path. */
  readonly path: string
  readonly segments: readonly PathSegment[]
  /**
   * Set if the operation was expanded from a path that ends in `.{format}`. `open` means that the
   * description does not list the formats.
   */
  readonly format?: 'listed' | 'open'
  /** The base path of each server. There is at least one, which may have no segments. */
  readonly bases: readonly (readonly string[])[]
  /** The operation's summary, or else its `operationId`. May be empty. */
  readonly summary: string
  readonly parameters: readonly Parameter[]
  /** Whether the request body is an array. */
  readonly takesList: boolean
  /** Those of its responses that only a write gets. */
  readonly statuses: readonly ('201' | '202')[]
}

/** The values of a path parameter. */
export interface ValueRule {
  /** `text` is any other string. Undefined if the description does not say. */
  readonly type?: ValueType | 'text' | undefined
  /** With the type `text`: a regular expression for the whole value. */
  readonly pattern?: string | undefined
  /**
   * Why one resource may have several values. Completes a sentence that begins with the parameter.
   */
  readonly doubt?: string | undefined
  /** Whether a value may have slashes: `{+name}`, `{key+}`. */
  readonly isLong?: boolean | undefined
  /** The values of its enum. */
  readonly choices?: readonly string[] | undefined
}

export interface Parameter extends ValueRule {
  readonly name: string
  /** `path`, `query`, `header` and so on. */
  readonly location: string
  readonly style?: string | undefined
}

/** A segment of literal text, already percent-decoded, or one with a parameter. */
export type PathSegment = string | Variable

/**
 * A path segment with a parameter. Several parameters in one segment, such as `{base}...{head}`,
 * count as one.
 */
export interface Variable extends ValueRule {
  readonly name: string
  readonly before: string
  readonly after: string
  /** Whether the parameter selects an action rather than a resource: `/jobs/{action}/{id}`. */
  readonly isAction?: boolean | undefined
}

export function isLiteral(segment: PathSegment): segment is string {
  return typeof segment === 'string'
}

/** The type that a route can give the parameter. */
export function routeTypeOf({ type }: ValueRule): ValueType | undefined {
  return type === 'text' ? undefined : type
}

/** The path of an operation below one of its bases, for display. */
export function fullPath({ path, bases }: Operation, base = bases[0] ?? []): string {
  return ['', ...base].join('/') + path
}
