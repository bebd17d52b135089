/**
 * Changes the value of a YAML document, and keeps the text of whatever does not change: comments,
 * quotes, indentation and the spelling of numbers. Pure.
 */
import { isDeepStrictEqual } from 'node:util'
import { load } from 'js-yaml'
import { isMap, isScalar, isSeq, type ParsedNode, type YAMLMap, type YAMLSeq } from 'yaml'
import { isList, isPlainMapping, type Mapping } from '../model/values.ts'
import { UnreadableError } from './limits.ts'
import { hasMembers, printBlock, printFlow, printMembers } from './print.ts'
import { resolvePlain, TypedNumber } from './scalars.ts'
import { keyOf, parseYaml, valueOf, type Syntax } from './yaml.ts'

const ROUNDS = 4

/**
 * Edits the document's text so that it parses to `value`.
 *
 * Each result is parsed again to check it. A change below an anchor also changes its aliases, so
 * the next round replaces those with their former values. If that fails, as when a removed
 * container had an anchor, the document is printed from scratch.
 */
export function editYaml(original: Syntax, value: unknown): string {
  let syntax = original
  let present = valueOf(syntax, 'as-typed')
  const wanted = keepNumbers(value, present)
  try {
    for (let round = 0; round < ROUNDS && syntax.root !== null; round++) {
      const { text, root } = syntax
      const edited = applySplices(text, change(text, root, present, wanted))
      if (plainlyMeans(edited, wanted)) return edited
      syntax = parseYaml(edited, Infinity)
      present = valueOf(syntax, 'as-typed')
      if (isDeepStrictEqual(present, wanted)) return syntax.text
    }
  } catch (error) {
    if (!(error instanceof UnreadableError)) throw error
  }
  return blockAt(wanted, columnOf(original.text, original.root?.range[0] ?? 0))
}

/**
 * Whether js-yaml parses the text to `value`. This quick check covers the usual case. It fails
 * where js-yaml and kubectl differ, as with `yes` or merge keys.
 */
function plainlyMeans(text: string, value: unknown): boolean {
  try {
    return isDeepStrictEqual(load(text), value)
  } catch {
    return false
  }
}

/** Returns `value`, in which each unchanged number keeps its spelling from `typed`. */
export function keepNumbers(value: unknown, typed: unknown): unknown {
  if (typed instanceof TypedNumber) {
    return value === resolvePlain(typed.text) || value === Number(typed.text) ? typed : value
  }
  if (isList(value) && isList(typed)) {
    return align(typed, value).map((origin, i) => keepNumbers(value[i], typed[origin]))
  }
  if (!isPlainMapping(value) || !isPlainMapping(typed)) return value
  return Object.fromEntries(
    Object.entries(value).map(([key, member]) => [key, keepNumbers(member, typed[key])]),
  )
}

/**
 * For each item of `after`, the index of the matching item in `before`, or -1. The matches are in
 * ascending order.
 */
function align(before: readonly unknown[], after: readonly unknown[]): number[] {
  if (before.length === after.length) return after.map((_, i) => i)
  const identity = (item: unknown) => (isPlainMapping(item) ? (item.name ?? item) : item)
  let next = 0
  return after.map((item) => {
    const found = before.findIndex(
      (one, i) => i >= next && isDeepStrictEqual(identity(one), identity(item)),
    )
    next = Math.max(next, found + 1)
    return found
  })
}

type Splice = readonly [from: number, to: number, replacement: string]

/** Insertions at the same offset keep their order. */
function applySplices(text: string, splices: readonly Splice[]): string {
  const lineEnd = text.includes('\r\n') ? '\r\n' : '\n'
  let [result, done] = ['', 0]
  for (const [from, to, replacement] of splices.toSorted((a, b) => a[0] - b[0] || a[1] - b[1])) {
    result += text.slice(done, from) + replacement.replaceAll('\n', lineEnd)
    done = to
  }
  return result + text.slice(done)
}

function change(text: string, node: ParsedNode, before: unknown, after: unknown): Splice[] {
  if (isDeepStrictEqual(before, after)) return []
  let splices: Splice[] | undefined
  if (hasMembers(before) && hasMembers(after)) {
    if (isSeq(node) && isList(before) && isList(after))
      splices = changeList(text, node, before, after)
    if (isMap(node) && isPlainMapping(before) && isPlainMapping(after))
      splices = changeMapping(text, node, before, after)
  }
  return splices ?? [replace(text, node, after)]
}

function replace(text: string, node: ParsedNode, value: unknown): Splice {
  const [from, to] = [node.range[0], endOf(text, node)]
  if (isBlock(node)) {
    // A block list may have the same indentation as its key. Any other value needs more.
    const extra = isSeq(node) && !(isList(value) && value.length > 0) ? 2 : 0
    return [from, to, ' '.repeat(extra) + blockAt(value, columnOf(text, from) + extra).trim()]
  }
  // An empty value may directly follow its colon or precede a comment, so add the missing spaces.
  const before = text[from - 1] === ':' ? ' ' : ''
  return [from, to, before + printFlow(value) + (text[to] === '#' ? ' ' : '')]
}

/** Undefined if the mapping has to be replaced as a whole. */
function changeMapping(
  text: string,
  node: YAMLMap.Parsed,
  before: Mapping,
  after: Mapping,
): Splice[] | undefined {
  if (Object.keys(before).some((key) => !Object.hasOwn(after, key))) return undefined
  const splices: Splice[] = []
  const added: Mapping = {}
  for (const [name, value] of Object.entries(after)) {
    if (isDeepStrictEqual(before[name], value)) continue
    const pair = node.items.findLast(({ key }) => isScalar(key) && keyOf(key) === name)
    // Append a key that is not written here. At the end, it also overrides a merged one.
    if (pair === undefined) added[name] = value
    else if (pair.value === null) return undefined
    else splices.push(...change(text, pair.value, before[name], value))
  }
  return hasMembers(added) ? [...splices, append(text, node, added)] : splices
}

/** Undefined if the list has to be replaced as a whole. */
function changeList(
  text: string,
  node: YAMLSeq.Parsed,
  before: readonly unknown[],
  after: readonly unknown[],
): Splice[] | undefined {
  const origins = align(before, after)
  const splices: Splice[] = []
  let next = 0
  for (const [index, item] of node.items.entries()) {
    const start = node.flow ? item.range[0] : startOfItem(text, node, index)
    const position = origins.indexOf(index, next)
    if (position < 0) {
      if (node.flow) return undefined
      splices.push([start, nextLine(text, endOf(text, item)), ''])
      continue
    }
    const added = after.slice(next, position)
    if (added.length > 0) {
      splices.push([
        start,
        start,
        node.flow ? `${printMembers(added)}, ` : blockAt(added, indentOf(node)),
      ])
    }
    splices.push(...change(text, item, before[index], after[position]))
    next = position + 1
  }
  return next < after.length ? [...splices, append(text, node, after.slice(next))] : splices
}

type Collection = YAMLMap.Parsed | YAMLSeq.Parsed

function append(text: string, node: Collection, members: object): Splice {
  const end = endOfMembers(text, node)
  if (node.flow) return [end, end, `, ${printMembers(members)}`]
  const start = nextLine(text, end)
  return [start, start, blockAt(members, indentOf(node))]
}

function isBlock(node: ParsedNode): node is Collection {
  return (isMap(node) || isSeq(node)) && node.flow !== true
}

/** The end of a node, before any comment or line break that follows it. */
function endOf(text: string, node: ParsedNode): number {
  if (isBlock(node)) return endOfMembers(text, node)
  const [from, to] = node.range
  return from + text.slice(from, to).replace(/\r?\n$/, '').length
}

function endOfMembers(text: string, node: Collection): number {
  const last = isSeq(node)
    ? node.items.at(-1)
    : (node.items.at(-1)?.value ?? node.items.at(-1)?.key)
  return last === undefined ? node.range[0] : endOf(text, last)
}

/** The start of an item's first line, or of the comments between it and the item before. */
function startOfItem(
  text: string,
  { items, range: [start] }: YAMLSeq.Parsed,
  index: number,
): number {
  const previous = items[index - 1]
  return previous === undefined
    ? start - columnOf(text, start)
    : nextLine(text, endOf(text, previous))
}

const indentOf = ({ srcToken }: Collection) => srcToken?.indent ?? 0
const nextLine = (text: string, offset: number) => text.indexOf('\n', offset) + 1
const columnOf = (text: string, offset: number) =>
  offset - text.slice(0, offset).lastIndexOf('\n') - 1

export function blockAt(value: unknown, column: number): string {
  const indent = ' '.repeat(column)
  return printBlock(value)
    .map((line) => `${indent}${line}\n`)
    .join('')
}
