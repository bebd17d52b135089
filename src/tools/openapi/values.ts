/**
 * Works out which values a path parameter takes, from the many ways in which descriptions say so.
 */
import { valuesLike } from '../../config/pattern.ts'
import type { ValueRule } from './operation.ts'
import type { References } from './references.ts'
import {
  DescriptionError,
  child,
  errorAt,
  itemsOf,
  optionalText,
  textOf,
  type Node,
} from './source.ts'
import { isIdName, wordsOf } from './words.ts'

/**
 * Matches the names of integer types, including those that generators take from their languages.
 */
const INTEGER =
  /^(?:u?int(?:eger)?|u?long|short|bigint|snowflake|[su]?(?:int|fixed|i|u)(?:8|16|32|64))$/
const NUMBER = /^(?:number|float|double|decimal|numeric)$/
const UUID = /^(?:uuid(?:[-_]?v?\d)?|guid)$/
const OTHER =
  /^(?:str(?:ing)?|text|slug|path|enum|bool(?:ean)?|array|object|file|any|date(?:-?time)?)$/

/** Formats whose values have several spellings, of which no route can accept just one. */
const LOOSE_FORMAT = /^(?:(?:idn-)?(?:email|hostname)|ipv6|date-time|ur[il]|int-or-string)$/
const FORMAT_PATTERNS = new Map([
  ['objectid', '[0-9a-f]{24}'],
  ['ulid', '[0-9A-Z]{26}'],
])

const TWO_KINDS = 'is described both as a number or UUID and as other text'
const ID = '\\b(?:(?:[gu]u)?ids?|number)\\b'
const NAME = '\\b(?:identifier|slug|(?:user)?name|title|key|path|login|email|alias|code)\\b'
const ALIAS = new RegExp(
  `${ID}(?:[^.]{0,30}\\bor\\b[^.]{0,30}|/)${NAME}|${NAME}(?:[^.]{0,12}\\bor\\b[^.]{0,20}|/)${ID}`,
)
const SAMPLE_ID = /^(?:[1-9]\d{0,8}|[\da-f]{8}(?:-[\da-f]{4}){3}-[\da-f]{12})$/i

/** @throws DescriptionError */
export async function readValues(parameter: Node, references: References): Promise<ValueRule> {
  const media = Object.keys(child(parameter, 'content').value ?? {})[0]
  const holder = media === undefined ? parameter : child(child(parameter, 'content'), media)
  const schema = child(holder, 'schema')
  // Swagger 2 has the type in the parameter itself.
  const inSchema = await ruleOf(schema, references, { left: MAX_SCHEMAS })
  const rule =
    inSchema.type === undefined
      ? { ...inSchema, ...(await ruleOf(parameter, references, { left: MAX_SCHEMAS })) }
      : inSchema
  const isLong = ['x-ms-skip-url-encoding', 'x-multi-segment', 'allowReserved'].some(
    (key) => child(parameter, key).value === true,
  )
  if (rule.type === 'int' || rule.type === 'uuid') return rule
  const name = wordsOf(optionalText(parameter, 'name') ?? '').join(' ')
  const said = (optionalText(parameter, 'description') ?? optionalText(schema, 'description') ?? '')
    .slice(0, 500)
    .toLowerCase()
  const looksTyped =
    rule.pattern === undefined &&
    isIdName(name) &&
    (/\b(?:numeric(?:al)?|integer)\b/.test(said) ||
      [parameter, schema]
        .flatMap(examplesOf)
        .some((one) => typeof one === 'number' || (typeof one === 'string' && SAMPLE_ID.test(one))))
  const doubt =
    ALIAS.test(name) || ALIAS.test(said)
      ? 'takes an id or a name'
      : looksTyped
        ? 'is described as text, but seems to be a number or UUID'
        : undefined
  return { ...rule, isLong: isLong || rule.isLong, doubt: rule.doubt ?? doubt }
}

/**
 * The example and default values of a schema or parameter. `examples` is a list in a schema, and a
 * mapping in a parameter.
 */
function examplesOf(node: Node): unknown[] {
  const several = child(node, 'examples')
  const items = Object.keys(several.value ?? {}).map((key) => child(several, key))
  return [
    ...['example', 'x-example', 'default'].map((key) => child(node, key).value),
    ...items.map((item) => child(item, 'value').value ?? item.value),
  ]
}

/** The most schemas that one search visits. Schemas can refer to each other in a cycle. */
const MAX_SCHEMAS = 50

async function ruleOf(
  node: Node,
  references: References,
  budget: { left: number },
): Promise<ValueRule> {
  if (budget.left-- <= 0) return {}
  const all = async (nodes: readonly Node[]) => {
    const rules: ValueRule[] = []
    for (const one of nodes) rules.push(await ruleOf(one, references, budget))
    return rules
  }
  const target = await references.followIfLocal(node).catch((error: unknown) => {
    if (!(error instanceof DescriptionError)) throw error
  })
  if (target === undefined) return { doubt: 'has a schema that cannot be found' }
  const options = ['anyOf', 'oneOf'].flatMap((key) => itemsOf(child(node, key)))
  const rules = [
    ownRule(node),
    ...(await all([...(target === node ? [] : [target]), ...itemsOf(child(node, 'allOf'))])),
    commonRule(await all(options)),
  ]
  // A value must satisfy all these rules, so use the narrowest one.
  return (
    rules.find(({ type }) => type === 'int' || type === 'uuid') ??
    rules.find(({ pattern, doubt, choices }) => (pattern ?? doubt ?? choices) !== undefined) ??
    rules.find(({ type }) => type !== undefined) ??
    {}
  )
}

function ownRule(schema: Node): ValueRule {
  const written = typeof schema.value === 'string' ? schema : child(schema, 'type')
  const types = (Array.isArray(written.value) ? itemsOf(written) : [written])
    .filter(({ value }) => value !== undefined && value !== 'null')
    .map(typeOf)
  const format = optionalText(schema, 'format')?.toLowerCase() ?? ''
  const pattern = patternRule(optionalText(schema, 'pattern') ?? FORMAT_PATTERNS.get(format) ?? '')
  const values: unknown[] = [
    child(schema, 'enum').value ?? child(schema, 'const').value ?? [],
  ].flat()
  const choices = values.filter((one) => typeof one === 'string')
  const isNumeric = (type: string) => INTEGER.test(type) || NUMBER.test(type)

  if (types.includes('array')) return { type: 'text', doubt: 'is a list' }
  if (types.includes('object')) return { type: 'text', doubt: 'is an object' }
  if ([format, ...types].some((one) => UUID.test(one))) return { type: 'uuid' }
  const numbers = types.filter(isNumeric).length
  const isNumberEnum =
    values.some(Number.isInteger) && values.every((one) => one === null || Number.isInteger(one))
  // Protocol buffers and ASP.NET Core also allow a number in a string, and then give its format.
  if (isNumeric(format) || isNumberEnum || (numbers > 0 && numbers === types.length)) {
    const { value: minimum } = child(schema, 'minimum')
    // Ignore a very low minimum. Generators emit the lowest value of the integer type, even though
    // no id is negative.
    const isSigned = typeof minimum === 'number' && minimum < 0 && minimum > -32768
    return isSigned ? { type: 'text', pattern: `0|-?${POSITIVE}` } : { type: 'int' }
  }
  if (numbers > 0) return pattern.type === 'int' ? pattern : { type: 'text', doubt: TWO_KINDS }
  if (choices.length > 0) return { type: 'text', choices }
  if (format === 'path') return { type: 'text', isLong: true }
  if (LOOSE_FORMAT.test(format)) return { type: 'text', doubt: `has the format ${format}` }
  if (child(schema, 'x-kubernetes-int-or-string').value === true)
    return { type: 'text', doubt: TWO_KINDS }
  return types.length === 0 ? pattern : { type: 'text', ...pattern }
}

/**
 * Returns the normalised name of a type. Throws for an unknown one, because a misspelt type would
 * silently leave an id untyped.
 */
function typeOf(node: Node): string {
  const type = textOf(node)
    .trim()
    .toLowerCase()
    .replace(/^(?:java\.\w+|system)\./, '')
  if ([INTEGER, NUMBER, UUID, OTHER].some((known) => known.test(type))) return type
  throw errorAt(node, 'must be one of integer, string, number, boolean, array, object')
}

/**
 * Merges rules into one for the values that satisfy any of them. Rules without a type do not affect
 * the type.
 */
export function commonRule(rules: readonly ValueRule[]): ValueRule {
  const known = rules.filter(({ type }) => type !== undefined)
  const isLong = rules.some((rule) => rule.isLong)
  const doubt = rules.find((rule) => rule.doubt !== undefined)?.doubt
  const [first] = known
  if (first === undefined) return { isLong, doubt }
  if (known.some(({ type }) => type !== first.type))
    return { type: 'text', isLong, doubt: TWO_KINDS }
  if (first.type !== 'text') return isLong ? { type: 'text', isLong } : { type: first.type }
  const patterns = [...new Set(known.map(({ pattern }) => pattern))]
  const hasChoices = known.every(({ choices }) => choices !== undefined)
  return {
    type: 'text',
    isLong,
    doubt,
    pattern: isLong || patterns.includes(undefined) ? undefined : patterns.join('|'),
    choices: hasChoices ? known.flatMap(({ choices = [] }) => choices) : undefined,
  }
}

export const POSITIVE = '[1-9][0-9]{0,18}'
const UUIDS = ['1', '4', '5', '7'].map((version) => `abcdef01-2345-${version}789-abcd-ef0123456789`)
const NUMBERS = Array.from({ length: 19 }, (_, i) => '1'.repeat(i + 1))

/** Converts a framework's constraint to a rule, as in `{id:int}`, `<uuid:id>` and `{id:[0-9]+}`. */
export function constraintRule(constraint: string): ValueRule {
  const [name = ''] = constraint.toLowerCase().split(':')
  if (INTEGER.test(name)) return { type: 'int' }
  if (UUID.test(name)) return { type: 'uuid' }
  if (name === 'path') return { isLong: true }
  return /^\w*(?:\(.*\))?$/.test(name) ? {} : patternRule(constraint)
}

/** Rewrites the regular expression syntax that is specific to PHP, Java or POSIX. */
function plainPattern(pattern: string): string {
  return pattern
    .replace(/^\/(.+)\/[a-z]*$/, '$1')
    .replace(/\[\[:digit:\]\]|\\p\{(?:Nd?|Digit)\}/g, '\\d')
    .replace(/\[\[:xdigit:\]\]|\\p\{XDigit\}/g, '[0-9a-f]')
    .replace(/(?<=\\[dw]|[\])])([+*])\+/g, '$1')
    .replaceAll('$|^', '|')
}

function patternRule(pattern: string): ValueRule {
  const written = plainPattern(pattern)
  const source = written.replace(/^(?:\^|\\A)|(?:\$|\\[zZ])$/g, '')
  // In JSON Schema, a pattern with one anchor describes only one end of the value.
  const isPartial = /^(?:\^|\\A)/.test(written) !== /(?:\$|\\[zZ])$/.test(written)
  // A pattern that contains a slash, or that matches any segment, gives a route nothing to check.
  if (source === '' || /\/|^\.[*+]$/.test(source)) return {}
  const values = valuesLike(source)
  if ('error' in values) return {}
  const takes = (text: string) => values.read(text) !== undefined
  if (/^(?:\\d|[\d[\](){}?:|*+,-])+$/.test(source) && NUMBERS.filter(takes).length > 1)
    return { type: 'int' }
  const uuid = UUIDS.flatMap((one) => [one, one.toUpperCase()]).find(takes)
  if (uuid !== undefined && !takes(uuid.slice(1)) && !takes('17')) return { type: 'uuid' }
  if (isPartial || !/[*+}|]/.test(source)) return {}
  // A hexadecimal id means the same resource in upper and lower case, so accept only lower case.
  const lower = source.replace(/\[[^[\]]*\]/g, (set) =>
    set.includes('a-f') ? set.replace('A-F', '') : set,
  )
  // Whether the pattern accepts both numbers and other text, as \d+|me and \d+(-\w+)? do.
  const isMixed = takes('17') && /(?:^|\|)(?:\((?:\?:)?)?(?:\\d|\[0-9\])[+*]/.test(source)
  return isMixed ? { type: 'text', doubt: TWO_KINDS } : { type: 'text', pattern: lower }
}
