/**
 * Guesses what the English words in paths and summaries mean. A wrong guess must never split a
 * scope. Pure.
 */
import { isLiteral, type Operation, type Variable } from './operation.ts'

/** Splits text into lower-case words. Splits `camelCase`, but keeps `v1beta2` whole. */
export function wordsOf(text: string): string[] {
  return text
    .replace(/([a-z])([A-Z])/g, '$1 $2')
    .toLowerCase()
    .split(/[^\p{L}\p{N}]+/u)
    .filter((word) => word !== '')
}

/** Verbs that change something, and that rarely name a collection. */
const VERBS = new Set(
  `abort accept activate add append apply approve assign attach cancel change clear close complete confirm create
  deactivate del delete destroy detach disable edit enable erase execute expire fail finish insert kill mark merge modify
  move patch pause promote publish purge put refresh reject remove rename renew reopen replace reset restart restore
  resume retry revert revoke rollback rotate save send set start stop submit suspend terminate toggle touch undo update
  upload upsert write acquire evict flush reboot rebuild reindex shutdown`.split(/\s+/),
)

export function isVerb(word: string): boolean {
  return VERBS.has(word) || /^un(?:delete|archive|b?lock|publish|assign|set|pause)$/.test(word)
}

/** Words that do not tell resources apart. */
const FILLER = /^(?:api|rest|latest|v\d\w*|\d+|by|json|xml)$/

/** The words of `texts` that can name a kind of resource, in the singular. */
export function nounsOf(...texts: readonly string[]): string[] {
  return texts
    .flatMap(wordsOf)
    .map((word) => word.replace(/^(?:create|delete|remove|update)(?=[a-z]{3})/, ''))
    .filter((word) => !FILLER.test(word) && !isVerb(word))
    .map((word) => singular(word).replace(/(?<=^repo)sitory$|(?<=^org)ani[sz]ation$/, ''))
}

const IRREGULAR = new Map(
  `people:person children:child indices:index caches:cache movies:movie cookies:cookie menus:menu skus:sku
  aliases:alias alias:alias analyses:analysis analysis:analysis`
    .split(/\s+/)
    .map((pair) => pair.split(':') as [string, string]),
)

function singular(word: string): string {
  return (
    IRREGULAR.get(word) ??
    word.replace(/ies$/, 'y').replace(/(?<=ss|x|ch|sh|[^ao]us)es$|(?<![su])s$/, '')
  )
}

export function isPlural(text: string): boolean {
  const word = wordsOf(text).at(-1) ?? ''
  return singular(word) !== word
}

const GENERIC = /^(?:[gu]?u?id|pk|sid|name|key|path|slug|code|number|identifier|token|type|ref)$/

/**
 * What the name of a parameter says about its resource: `job` for `jobId`, and nothing for `id`.
 */
export function subjectOf(name: string): string {
  return nounsOf(name.replace(/^(?:username|login)$/i, 'user'))
    .filter((word) => !GENERIC.test(word))
    .join(' ')
}

/**
 * Whether a parameter selects an action. `previous` is the literal segment before it: in
 * `/payment-methods/{method}`, the parameter is an id.
 */
export function isActionName({ name, choices = [] }: Variable, previous: string): boolean {
  const last = wordsOf(name).at(-1) ?? ''
  if (isPlural(previous) && nounsOf(previous).at(-1) === last) return false
  return (
    /^(?:action|verb|op|operation|command|cmd|method|format)$/.test(last) ||
    choices.some((text) => isVerb(text.toLowerCase()))
  )
}

/**
 * Whether a parameter after an id is a value to store or a part of the resource:
 * `/kv/{key}/{value}`.
 */
export function isValueName(name: string): boolean {
  return /^(?:new|to|target|dest(?:ination)?)\b|\b(?:val(?:ue)?|stat(?:e|us)|version|rev(?:ision)?|field|property|attribute|count|amount|quantity|ttl)$/.test(
    wordsOf(name).join(' '),
  )
}

/**
 * Whether a parameter chooses a version, language or format of the whole API:
 * `/api/{version}/jobs`.
 */
export function isApiSelector({ name, before }: Variable, previous: string): boolean {
  const isSelector = /^_?(?:api[-_]?)?(?:v|ver|version|locale|lang(?:uage)?|culture|format)$/i
  if (!isSelector.test(name) || nounsOf(before.replace(/^v$/i, '')).length > 0) return false
  return before !== '' || !(isPlural(previous) || isSelector.test(previous))
}

/**
 * Whether a name suggests an id, such as `{jobId}`, rather than an alias such as `{slug}`. One
 * resource may have both.
 */
export function isIdName(name: string): boolean {
  return /^(?:[gu]?u?id|pk)$/.test(wordsOf(name).at(-1) ?? '')
}

/**
 * The first noun of a path without an id: `/settings`, `/v2/settings/mail` and `/settings.xml` are
 * one family.
 */
export function familyOf({ segments }: Operation): string {
  return nounsOf(...segments.filter(isLiteral))[0] ?? ''
}

const READING =
  /^(?:m?search|query|find|lookup|m?get|list|retrieve|describe|count|validate|preview|render|explain)(?:e?s)?$/

/**
 * Whether the operation may only read. For a POST, that takes a leading verb such as `list`:
 * `reset_time_estimate`, `shopping_list` and `reset/count` are writes.
 */
export function mayOnlyRead({ method, path, summary, statuses }: Operation): boolean {
  if (method !== 'POST') return ['QUERY', 'SEARCH', 'PROPFIND', 'REPORT'].includes(method)
  const pieces = path.replace(/\{[^}]*\}|\.(?:json|xml)$/g, '').split(/[/.:#]/)
  const last = wordsOf(pieces.findLast((text) => text !== '') ?? '').filter(
    (word, i) => i > 0 || !/^(?:multi|batch|bulk)$/.test(word),
  )
  const said = wordsOf(summary)
  const writes = (word: string) =>
    isVerb(word) || isVerb(singular(word)) || /^(?:new|lock)$/.test(word)
  if (
    statuses.length > 0 ||
    [...last, ...said].some(writes) ||
    pieces.flatMap(wordsOf).some(isVerb)
  )
    return false
  const [verb = ''] = last
  // POST /lists creates a list.
  return (READING.test(verb) && !isPlural(verb)) || READING.test(said[0] ?? '')
}

const BULK = /^(?:bulk|batch|import|graphql|(?:json|xml)?rpc|soap|transactions?|txn)$/

export function isBulk({ path, takesList }: Operation): boolean {
  return takesList || wordsOf(path).some((word) => BULK.test(word))
}

/**
 * Whether the segments after a collection may refer to something other than its members. `schedule`
 * may, but `bulk-delete` does not.
 */
export function namesOtherThing(collection: readonly string[], after: readonly string[]): boolean {
  const own = nounsOf(...collection)
  return nounsOf(...after).some((noun) => !own.includes(noun) && !BULK.test(noun) && noun !== 'all')
}
