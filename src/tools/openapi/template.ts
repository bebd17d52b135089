/**
 * Parses the path of an operation, with the placeholders that generators take over from their
 * frameworks. Pure.
 */
import { unescape } from 'node:querystring'
import {
  isLiteral,
  routeTypeOf,
  type Operation,
  type Parameter,
  type PathSegment,
  type ValueRule,
  type Variable,
} from './operation.ts'
import { POSITIVE, constraintRule } from './values.ts'
import { isActionName } from './words.ts'

type Spelling = Pick<Operation, 'segments' | 'format'>

const FORMAT_NAME =
  /^_?(?:(?:response|output|file)_?)?(?:format|fmt|ext(?:ension)?|suffix|(?:media|content)_?type(?:_?extension)?)$/i
const USUAL_FORMATS = ['json', 'xml']
const MAX_FORMATS = 20

/**
 * Parses a path into one spelling, or into one for each value of a final `.{format}`. Undefined if
 * the braces do not match.
 */
export function spellingsOf(
  path: string,
  parameters: readonly Parameter[],
): Spelling[] | undefined {
  const rules = new Map<string, ValueRule>()
  const template = plainTemplate(path, rules)
  const describe = (name: string): Partial<Parameter> => {
    const described = pathParameter(parameters, name)
    const inline = rules.get(name)
    return inline?.type === undefined ? { ...described, ...inline } : inline
  }

  const [, stem = '', optional, separator = '', name = ''] =
    /^(.*[^/.(])(\(?)([.:])\{([^{}]+)\}\)?\/?$/s.exec(template) ?? []
  const { choices = [], type } = describe(name)
  const previous = /\{([^{}]+)\}$/.exec(stem)?.[1]
  const followsId = routeTypeOf(describe(previous ?? '')) !== undefined && type !== 'int'
  // {name}.{extension} may be a file name.
  const isFileName = previous !== undefined && optional === '' && /ext|suffix/i.test(name)
  const isFormat =
    choices.length > 0 ||
    (separator === '.' && (followsId || (FORMAT_NAME.test(name) && !isFileName)))
  if (!isFormat) {
    const segments = segmentsOf(template, describe)
    return segments && [{ segments }]
  }
  const format = choices.length > 0 ? 'listed' : 'open'
  const suffixes = (format === 'open' ? USUAL_FORMATS : choices.slice(0, MAX_FORMATS)).map((text) =>
    text.replace(/^\.?(?=.)/, separator),
  )
  const spellings: Spelling[] = []
  for (const suffix of optional === '(' ? ['', ...suffixes] : suffixes) {
    const segments = segmentsOf(stem + suffix, describe)
    if (segments === undefined) return undefined
    spellings.push({ segments, format })
  }
  return spellings
}

/**
 * Finds a path parameter by name, ignoring case if there is no exact match. ASP.NET ignores case,
 * so its descriptions can have `{id}` in the path and `Id` in the parameter.
 */
export function pathParameter(
  parameters: readonly Parameter[],
  name: string,
): Parameter | undefined {
  const inPath = parameters.filter(({ location }) => location === 'path')
  return (
    inPath.find((one) => one.name === name) ??
    inPath.find((one) => one.name.toLowerCase() === name.toLowerCase())
  )
}

/** Rewrites every placeholder as `{name}` or `{name+}`, and puts its constraint into `rules`. */
function plainTemplate(path: string, rules: Map<string, ValueRule>): string {
  const constrain = (name: string, constraint = '') => {
    rules.set(name, constraintRule(constraint))
    return `{${name}}`
  }
  return (
    path
      .replace(/\{([\w.-]+)\s*:\s*((?:[^{}]|\{[^{}]*\})*)\}/g, (_, name: string, text: string) =>
        constrain(name, text),
      )
      .replace(/\(\?P?<(\w+)>([^()]*)\)/g, (_, name: string, text: string) => constrain(name, text))
      .replace(/<(?:(\w+):)?(\w+)>/g, (_, text: string | undefined, name: string) =>
        constrain(name, text),
      )
      .replace(/(?<=\/|\(\.):(\w+)(?:\((?!\.:)([^()]*)\))?/g, (_, name: string, text?: string) =>
        constrain(name, text),
      )
      .replace(/\{(\w+)\?\}/g, '{$1}')
      // RFC 6570 has operators for an optional suffix and for a segment.
      .replace(/\{\.(\w+)\}/g, '(.{$1})')
      .replace(/\{\/(\w+\*?)\}/g, '/{$1}')
      .replace(/\}(\{(?:mediaTypeExtension|format)\})(?=\/?$)/, '}(.$1)')
      // Descriptions add a query or a fragment to tell operations with the same path apart.
      .replace(/\{?[?#].*/s, '')
      .replace(/\{([^{}=]*)=([^{}]*)\}/g, (_, name: string, glob: string) => expand(name, glob))
      .replace(/\/\*\*?(?=\/|$)/g, '/{path+}')
      .normalize('NFC')
  )
}

/** gRPC gateways write `{name=shelves/*}` for `shelves/{name}`. */
function expand(name: string, glob: string): string {
  return glob.replace(/\*\*?/g, (stars) => (stars === '*' ? `{${name}}` : `{${name}+}`))
}

type Describe = (name: string) => Partial<Parameter>

function segmentsOf(template: string, describe: Describe): PathSegment[] | undefined {
  const segments: PathSegment[] = []
  for (const text of template.split('/').filter((one) => one !== '')) {
    const pieces = text.split(/\{([^{}]+)\}/)
    if (pieces.some((piece) => /[{}]/.test(piece))) return undefined
    if (pieces.length === 1) {
      segments.push(unescape(text))
      continue
    }
    const variable = variableOf(pieces, describe)
    const previous = segments.findLast(isLiteral) ?? ''
    segments.push({ ...variable, isAction: isActionName(variable, previous) })
  }
  return segments
}

/** `pieces` alternates between literal text and names. */
function variableOf(pieces: readonly string[], describe: Describe): Variable {
  const written = pieces.filter((_, i) => i % 2 === 1).join('_')
  const name = written.replace(/[+*]/g, '')
  const { style, ...rule }: Partial<Parameter> =
    pieces.length === 3 ? describe(name) : compositeRule(pieces.slice(1, -1), describe)
  const prefix = style === 'label' ? '.' : style === 'matrix' ? `;${name}=` : ''
  return {
    ...rule,
    name,
    before: unescape(pieces[0] ?? '') + prefix,
    after: unescape(pieces.at(-1) ?? ''),
    isLong: name !== written || rule.isLong,
  }
}

/**
 * The rule for a segment with several parameters. `pieces` alternates between names and the text
 * between them.
 */
function compositeRule(pieces: readonly string[], describe: Describe): ValueRule {
  const rules = pieces.filter((_, i) => i % 2 === 0).map(describe)
  if (rules.every(({ type }) => type === 'int')) {
    const literal = (text: string) => unescape(text).replace(/[\\^$.*+?()[\]{}|]/g, '\\$&')
    const parts = pieces.map((text, i) => (i % 2 === 0 ? `(?:0|${POSITIVE})` : literal(text)))
    return { type: 'text', pattern: parts.join('') }
  }
  return { type: 'text', doubt: 'has several parts, and one may not belong to the id' }
}
