/** Keeps the time and memory for reading a configuration file bounded. Pure. */
import { Parser, isAlias, isMap, isNode, isScalar, isSeq } from 'yaml'
import type { CST, Document, LineCounter } from 'yaml'
import { parseSyntax } from '../base/yaml-syntax.ts'
import { MAX_ROUTES } from './routes.ts'

/** Limits both the tokens of a file, and its values after aliases are expanded. */
export const MAX_TOKENS = 1_000_000
export const MAX_DEPTH = 32
/** Limits the keys of a mapping, because the parser's search for duplicate keys is quadratic. */
export const MAX_KEYS = 1000

/** Parses the syntax, and throws at the first token that exceeds a limit. */
export function syntaxOf(text: string, lines: LineCounter): Generator<CST.Token> {
  const parser = new Parser(lines.addNewLine)
  const exceeded = (limit: string) =>
    new Error(`line ${lines.lineStarts.length} exceeds the limit of ${limit}`)
  lines.addNewLine(0)
  return parseSyntax(parser, text, (tokens) => {
    if (tokens > MAX_TOKENS) throw exceeded(`${MAX_TOKENS} YAML tokens in a file`)
    if (parser.stack.length > MAX_DEPTH) throw exceeded(`${MAX_DEPTH} levels of nesting`)
    if (keysIn(parser.stack.at(-1)) > MAX_KEYS) throw exceeded(`${MAX_KEYS} keys in a mapping`)
    if (itemsIn(parser.stack.at(-1)) > MAX_ROUTES)
      throw exceeded(`${MAX_ROUTES} routes or other items in a list`)
  })
}

function keysIn(token: CST.Token | undefined): number {
  if (token?.type === 'block-map') return token.items.length
  return token?.type === 'flow-collection' && token.start.source === '{' ? token.items.length : 0
}

function itemsIn(token: CST.Token | undefined): number {
  if (token?.type !== 'block-seq' && token?.type !== 'flow-collection') return 0
  // The last item may be only a comment or a comma.
  const last = token.items.at(-1)
  const isItem = last?.value !== undefined || last?.start.at(-1)?.type === 'seq-item-ind'
  return token.items.length - (isItem ? 0 : 1)
}

/**
 * Replaces each alias with the node that it refers to, and throws if that gives too many values.
 * The library's own limit ignores the size of that node, and its search for anchors is quadratic.
 */
export function resolveAliases(document: Document.Parsed, lines: LineCounter): void {
  const anchors = new Map<string, { node: unknown; size: number }>()
  let size = 0
  function resolve(node: unknown): unknown {
    if (!isNode(node)) return node
    if (isAlias(node)) {
      // Do not quote the alias, because it may be a password that begins with *.
      const alias = `the alias in line ${lines.linePos(node.range?.[0] ?? 0).line}`
      const target = anchors.get(node.source)
      if (target === undefined)
        throw new Error(`${alias} must come after the value with its anchor`)
      size += target.size
      if (size > MAX_TOKENS) throw new Error(`${alias} exceeds the limit of ${MAX_TOKENS} values`)
      return target.node
    }
    const { anchor = '' } = node
    anchors.delete(anchor)
    const before = size
    // Long text counts as several values.
    size += 1 + (isScalar(node) ? Math.floor((node.source?.length ?? 0) / 100) : 0)
    if (isSeq(node)) node.items = node.items.map(resolve)
    for (const pair of isMap(node) ? node.items : []) {
      pair.key = resolve(pair.key)
      pair.value = resolve(pair.value)
    }
    // A nested value may have reused the anchor's name. Its later definition wins.
    if (anchor !== '' && !anchors.has(anchor)) anchors.set(anchor, { node, size: size - before })
    return node
  }
  resolve(document.contents)
}
