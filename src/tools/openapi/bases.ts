/** Finds the base paths under which a description's servers offer its operations. Pure. */
import { unescape } from 'node:querystring'
import { READS } from '../../config/config.ts'
import { MAX_BASES } from './limits.ts'
import type { Operation } from './operation.ts'
import { child, entriesOf, errorAt, itemsOf, optionalText, textOf, type Node } from './source.ts'

/**
 * Returns the base paths, as lists of segments. The first of `overrides` that lists a server
 * replaces the description's own servers.
 */
export function describedBases(root: Node, overrides: readonly (Node | undefined)[]): string[][] {
  const servers = [...overrides, child(root, 'servers')]
    .map((node) => (node === undefined ? [] : itemsOf(node)))
    .find((items) => items.length > 0)
  const paths = servers?.flatMap(pathsOfServer) ?? [swaggerBase(root)]
  return [...new Map(paths.map(baseOf).map((base) => [base.join('/'), base])).values()]
}

/** Swagger 2's `basePath`, preceded by any path in `host` or in Azure's host template. */
function swaggerBase(root: Node): string {
  const template = optionalText(child(root, 'x-ms-parameterized-host'), 'hostTemplate')
  const host = (template ?? optionalText(root, 'host') ?? '').replace(/^(?:[^/]*\/\/)?[^/]*/, '')
  const basePath = child(root, 'basePath')
  const base = basePath.value === undefined ? '' : textOf(basePath).replace(/^https?:\/\/[^/]*/, '')
  const path = host.endsWith(base) ? host : `${host}/${base}`
  if (/[{}]/.test(path)) throw errorAt(basePath, 'has a variable; use --base-path')
  return path
}

/** A scheme and a host, or a variable or host name that stands for them. */
const ORIGIN = /^(?:[^/]*\/\/|\$?\{|localhost\b|[\w-]+(?:\.[a-z]|:\d|(?:\.\d+){3}))[^/]*/i

/** One path for each combination of the variables' values, the defaults first. */
function pathsOfServer(server: Node): string[] {
  const url = typeof server.value === 'string' ? server : child(server, 'url')
  let urls = [textOf(url).trim()]
  for (const [name, variable] of entriesOf(child(server, 'variables'))) {
    const isHost = /host|server|domain/i.test(name) && urls[0]?.startsWith(`{${name}}`) === true
    const values = [child(variable, 'default'), ...itemsOf(child(variable, 'enum'))]
      .filter(({ value }) => value !== undefined)
      .map(textOf)
      // A host without a dot would look like a relative path.
      .map((text) => (isHost && /^[\w-]+$/.test(text) ? `//${text}` : text))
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

/** Warns if the description's base paths look wrong, because writes would then be refused. */
export function baseWarnings(root: Node, operations: readonly Operation[]): string[] {
  const remedy = 'Use --base-path if the API is served elsewhere.'
  const url = optionalText(child(child(root, 'servers'), '0'), 'url')?.trim() ?? ''
  if (/^\w/.test(url) && !ORIGIN.test(url))
    return [`the server URL "${url}" is relative, and is taken for a base path. ${remedy}`]
  const writes = operations.filter(({ method }) => !READS.has(method))
  const doubled = writes.flatMap(({ method, path, bases, segments }) => {
    const base = bases.find((one) => repeatsEnd(one, segments))
    return base === undefined ? [] : `${method} /${base.join('/')}${path}`
  })
  const [first, ...others] = new Set(doubled)
  if (first === undefined) return []
  const more = others.length === 0 ? '' : ` (and ${others.length} more)`
  return [`a path repeats the base path, so its route has it twice: ${first}${more}. ${remedy}`]
}

/**
 * Whether the path begins with the end of the base path: `/v1/jobs` repeats the end of `/v1`, and
 * of `/api/v1`.
 */
function repeatsEnd(base: readonly string[], segments: Operation['segments']): boolean {
  return base.some((_, start) => base.slice(start).every((text, i) => segments[i] === text))
}

export function baseOf(path: string): string[] {
  const segments = path.replace(/[?#].*/s, '').split('/')
  return segments
    .filter((text) => !/^\.{0,2}$/.test(text))
    .map((text) => unescape(text).normalize('NFC'))
}
