/** Finds the base paths under which a description's servers offer its operations. Pure. */
import { unescape } from 'node:querystring'
import { MAX_BASES } from './limits.ts'
import { child, entriesOf, errorAt, itemsOf, textOf, type Node } from './source.ts'

/** The first of `overrides` that lists a server replaces the servers of the description. */
export function describedBases(root: Node, overrides: readonly (Node | undefined)[]): string[][] {
  const servers = [...overrides, child(root, 'servers')]
    .map((node) => (node === undefined ? [] : itemsOf(node)))
    .find((items) => items.length > 0)
  const basePath = child(root, 'basePath')
  const paths = servers?.flatMap(pathsOfServer) ?? [
    basePath.value === undefined ? '' : textOf(basePath),
  ]
  return [...new Map(paths.map(baseOf).map((base) => [base.join('/'), base])).values()]
}

/** A scheme and a host, or a variable or host name that stands for them. */
const ORIGIN = /^(?:[^/]*\/\/|\{|[\w-]+(?:\.[a-z]|:\d|(?:\.\d+){3}))[^/]*/i

/** One path for each combination of the variables' values, the defaults first. */
function pathsOfServer(server: Node): string[] {
  const url = child(server, 'url')
  let urls = [textOf(url).trim()]
  for (const [name, variable] of entriesOf(child(server, 'variables'))) {
    const values = [child(variable, 'default'), ...itemsOf(child(variable, 'enum'))]
      .filter(({ value }) => value !== undefined)
      .map(textOf)
    if (values.length === 0) continue
    const filled = urls.flatMap((one) => values.map((value) => one.split(`{${name}}`).join(value)))
    urls = [...new Map(filled.map((one) => [one.replace(ORIGIN, ''), one])).values()]
    if (urls.length > MAX_BASES)
      throw errorAt(url, `has more than ${MAX_BASES} base paths; choose one with --base-path`)
  }
  const paths = urls.map((one) => one.replace(ORIGIN, ''))
  if (paths.some((path) => /[{}]/.test(path)))
    throw errorAt(url, 'has a variable without a default; add one, or use --base-path')
  return paths
}

export function baseOf(path: string): string[] {
  const segments = path.replace(/[?#].*/s, '').split('/')
  return segments
    .filter((text) => !/^\.{0,2}$/.test(text))
    .map((text) => unescape(text).normalize('NFC'))
}
