/** What routing needs to know about an operation, and the syntax of its path. Pure. */
import { unescape } from 'node:querystring'
import type { ValueType } from '../../config/pattern.ts'

export interface Operation {
  readonly method: string
  /** As the description has it, without a base path. */
  readonly path: string
  readonly segments: readonly PathSegment[]
  /** The base path of each server. There is at least one, which may have no segments. */
  readonly bases: readonly (readonly string[])[]
  /** Its summary, or else its id. May be empty. */
  readonly summary: string
  readonly parameters: readonly Parameter[]
  /** Whether the request body is an array. */
  readonly takesList: boolean
}

export interface Parameter {
  readonly name: string
  /** `path`, `query`, `header` and so on. */
  readonly location: string
  readonly type: ValueType | undefined
  /** The values of its enum, if it has one. */
  readonly choices: readonly string[]
}

/** Literal text is decoded. */
export type PathSegment = string | Variable

/** Several parameters in one segment, such as `{base}...{head}`, count as one without a type. */
export interface Variable extends Omit<Parameter, 'location'> {
  readonly before: string
  readonly after: string
  /** Whether its value may have slashes: `{+name}`, `{key+}`. */
  readonly isLong: boolean
}

/** Undefined if the braces do not match. */
export function segmentsOf(
  path: string,
  parameters: readonly Parameter[],
): PathSegment[] | undefined {
  const texts = path
    // Descriptions add a query or a fragment to tell operations with the same path apart.
    .replace(/\{?[?#].*/s, '')
    .replace(/\{([^{}=]*)=([^{}]*)\}/g, (_, name: string, glob: string) => expand(name, glob))
    // Generators leave the placeholders of their frameworks.
    .replace(/\/:(\w+)/g, '/{$1}')
    .replace(/\/\*\*?(?=\/|$)/g, '/{path+}')
    .normalize('NFC')
    .split('/')
    .filter((text) => text !== '')
  const segments: PathSegment[] = []
  for (const text of texts) {
    const pieces = text.split(/\{([^{}]+)\}/)
    if (pieces.some((piece) => /[{}]/.test(piece))) return undefined
    segments.push(pieces.length === 1 ? unescape(text) : variableOf(pieces, parameters))
  }
  return segments
}

/** gRPC gateways write `{name=shelves/*}` for `shelves/{name}`. */
function expand(name: string, glob: string): string {
  return glob.replace(/\*\*?/g, (stars) => (stars === '*' ? `{${name}}` : `{${name}+}`))
}

/** `pieces` alternates between literal text and names. */
function variableOf(pieces: readonly string[], parameters: readonly Parameter[]): Variable {
  const written = pieces.filter((_, i) => i % 2 === 1).join('_')
  const name = written.replace(/[+*]/g, '')
  const parameter = parameters.find((one) => one.location === 'path' && one.name === name)
  return {
    name,
    before: unescape(pieces[0] ?? ''),
    after: unescape(pieces.at(-1) ?? ''),
    isLong: name !== written,
    type: parameter?.type,
    choices: parameter?.choices ?? [],
  }
}

export function isLiteral(segment: PathSegment): segment is string {
  return typeof segment === 'string'
}

/** The path of an operation below one of its bases, for display. */
export function fullPath({ path, bases }: Operation, base = bases[0] ?? []): string {
  return ['', ...base].join('/') + path
}
