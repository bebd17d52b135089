/** Reads YAML as leniently as libyaml does, because the tools that write and check descriptions use that. Pure. */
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
import { isMapping } from '../config/shape.ts'
import { MAX_DEPTH } from './limits.ts'

/** A repeated key replaces the earlier one, except that no path may lose its operations. */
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

// Without `finalize`, a mapping may contain an alias of itself.
const { create, has, keys, get, identify } = mapTag
const MAPPING = { create, has, keys, get, identify, addPair }

/** YAML 1.1 has more spellings, such as `!!bool yes` and `!!int 1_000`. They remain text. */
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
 * The documents, and the text that they were read from. It has the same lines as `text`.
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
 * libyaml ends an alias at a colon, and leaves `<<` to its user. With nothing to merge, that becomes an ordinary key.
 * This may also add a character to prose, on which no route depends.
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
 * YAML 1.2 wants the later lines of `[…]`, `{…}` and quoted text to be indented more than their key, a space before
 * a comment, and quotes around the `-` in `[+, -]`. libyaml does not, so this adds them.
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
    // The parser reports the error.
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

/** Bounds how much the text grows. */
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
