/**
 * Reads YAML as leniently as libyaml does, because the tools that write and check descriptions use
 * that. Pure.
 */
import {
  CORE_SCHEMA,
  NOT_RESOLVED,
  boolCoreTag,
  floatCoreTag,
  intCoreTag,
  nullCoreTag,
  YAMLException,
  defineMappingTag,
  defineScalarTag,
  defineSequenceTag,
  loadAll,
  mapTag,
  mergeTag,
  seqTag,
} from 'js-yaml'
import { isMapping } from '../../config/shape.ts'
import { MAX_DEPTH } from './limits.ts'

/**
 * A repeated key replaces the earlier one. A repeated path or `paths` key is merged instead, so
 * that its operations are not lost.
 */
const addPair: typeof mapTag.addPair = (mapping, key, value) => {
  const name = typeof key === 'string' ? key : ''
  const earlier = /^(?:\/|paths$)/.test(name) ? mapTag.get(mapping, name) : undefined
  const merges = isMapping(earlier) && isMapping(value)
  // An unquoted {{template}} has a mapping as its key.
  return mapTag.addPair(
    mapping,
    typeof key === 'object' ? '' : key,
    merges ? { ...earlier, ...value } : value,
  )
}

/** Unknown tags, such as CloudFormation's `!Sub`, are ignored. */
const ANY_TAG = { matchByTagPrefix: true, identify: () => false }

// `finalize` is left out, so that a mapping may contain an alias of itself.
const { create, has, keys, get, identify } = mapTag
const MAPPING = { create, has, keys, get, identify, addPair }

/**
 * Keeps explicitly tagged scalars as text if they use a spelling from YAML 1.1, such as
 * `!!bool yes` and `!!int 1_000`.
 */
const SCALARS = [nullCoreTag, boolCoreTag, intCoreTag, floatCoreTag].map((tag) =>
  defineScalarTag<unknown>(tag.tagName, {
    ...tag,
    resolve: (text, isExplicit, name) => {
      const value = tag.resolve(text, isExplicit, name)
      return value === NOT_RESOLVED && isExplicit ? text : value
    },
  }),
)

export const YAML = {
  schema: CORE_SCHEMA.withTags(
    mergeTag,
    ...SCALARS,
    defineMappingTag(mapTag.tagName, MAPPING),
    defineMappingTag('', { ...MAPPING, ...ANY_TAG }),
    defineSequenceTag('', { ...seqTag, ...ANY_TAG }),
    defineScalarTag('', { resolve: (text) => text, ...ANY_TAG }),
  ),
  json: true,
  maxDepth: MAX_DEPTH,
  maxTotalMergeKeys: 1_000_000,
}

/**
 * Returns the documents, and the text that they were parsed from. That text may have been repaired,
 * but has the same line numbers as `text`.
 * @throws YAMLException
 */
export function loadYaml(text: string): { text: string; documents: unknown[] } {
  try {
    return { text, documents: loadAll(text, YAML) }
  } catch (error) {
    if (!(error instanceof YAMLException)) throw error
    const strict = strictYaml(strictKeys(text))
    if (strict === text) throw error
    return { text: strict, documents: loadAll(strict, YAML) }
  }
}

/**
 * Repairs two kinds of keys that libyaml accepts. An alias that touches its colon gets a space,
 * because libyaml ends an alias there. A `<<` with nothing to merge becomes an ordinary key,
 * because libyaml leaves merging to its caller. This may also add a character to prose, on which no
 * route depends.
 */
function strictKeys(text: string): string {
  return text
    .replace(/(?<=^|[\s{,])(\*[\w-]+):(?=\s)/g, '$1 :')
    .replace(/(?<=^|[\s{,])<<(?= *: +[^\s*&!#[{])/g, '<<_')
}

/** A line up to its value: indentation, indicators, a key, and anchors or tags. */
const LINE_START =
  /( *)((?:[-?:] +)*)((?:[&!]\S* +){0,2}(?:"[^"\n]*"|'[^'\n]*'|[^\s"'[{#&!|>](?:[^\n#]|(?<=\S)#){0,1024}?) *:(?=\s|$))?[ \t]*(?:[&!]\S*[ \t]*)*/y

/**
 * Adds the indentation, spaces and quotes that YAML 1.2 requires and libyaml does not:
 * - The later lines of `[…]`, `{…}` and quoted text must be indented more than their key.
 * - A comment needs a space before it.
 * - The `-` in `[+, -]` needs quotes.
 */
function strictYaml(text: string): string {
  const pieces: string[] = []
  /** The column of the key or dash that the current value belongs to. */
  let owner = -1
  let isInScalar = false
  for (let at = 0; at < text.length;) {
    LINE_START.lastIndex = at
    const [start = '', indent = '', dashes = '', key] = LINE_START.exec(text) ?? []
    const first = text[at + start.length] ?? '\n'
    const isBlank = first === '\n' && start.trim() === ''
    isInScalar &&= isBlank || indent.length > owner
    let end: number | undefined = at
    if (!isInScalar) {
      if (key !== undefined) owner = indent.length + dashes.length
      else if (dashes !== '') owner = indent.length + dashes.trimEnd().length - 1
      if ('"\'[{'.includes(first)) end = endOfFlowNode(text, at + start.length)
      else isInScalar = first !== '\n' && first !== '#' && owner >= 0
    }
    // Leave an unclosed node as it is. The parser reports the error.
    if (end === undefined) return pieces.join('') + text.slice(at)
    const next = text.indexOf('\n', end) + 1 || text.length
    const wanted = Math.min(owner, MAX_INDENT) + 1
    const value = Math.min(at + start.length, end)
    const node = text
      .slice(value, end)
      .replace(FLOW_TOKEN, (token) => (token === '-' ? "'-'" : token.replace(/^#/, ' #')))
      .replace(/\n */g, (found) => found.padEnd(wanted + 1))
    const rest = text.slice(end, next)
    const comment = end > at ? /^()#/ : /^([^#]*: +[|>][-+\d]*)#/
    pieces.push(text.slice(at, value), node, rest.replace(comment, '$1 #'))
    at = next
  }
  return pieces.join('')
}

/** Caps the indentation that `strictYaml` adds, which bounds how much the text grows. */
const MAX_INDENT = 100

const FLOW_TOKEN =
  /"[^"\\]*(?:\\[^][^"\\]*)*"|'[^']*(?:''[^']*)*'|#.*|[[\]{}]|[^\s[\]{},:"'#](?:[^\n[\]{},:#]+|:(?!\s)|(?<!\s)#)*/g

/** Undefined if the node has no end. */
function endOfFlowNode(text: string, start: number): number | undefined {
  FLOW_TOKEN.lastIndex = start
  let depth = 0
  for (let token; (token = FLOW_TOKEN.exec(text)?.[0]) !== undefined;) {
    if (token === '[' || token === '{') depth++
    if (token === ']' || token === '}') depth--
    if (depth === 0) return FLOW_TOKEN.lastIndex
  }
  return undefined
}
