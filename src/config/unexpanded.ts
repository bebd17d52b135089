/**
 * Finds syntax that a shell or a template should have expanded, in the settings that say where data
 * is stored. Taken literally, `${STATE}/fence.db` is a relative path, and each working directory
 * has another store.
 */
import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { STORE_FILE } from './volume.ts'

/** The first match counts. */
const SYNTAX: readonly (readonly [kind: string, pattern: RegExp])[] = [
  ['template expression', /\$?\{\{.*?\}\}|\{%.*?%\}|<%.*?%>|[#%]\{.*?\}|%\(\w+\)s/],
  ['shell variable', /\$\{[^}]*\}?|\$(?:env:)?\w+|\$[$@*#?!]/],
  ['command substitution or Kubernetes variable', /\$\([^)]*\)?/],
  ['command substitution', /`[^`]*`/],
  ['home directory', /^\s*~[^/\\]*|(?<=\/)~(?=\/|$)/],
  // Percent-encoded text, such as caf%C3%A9 or %C3%A9t%C3%A9, is ordinary.
  ['Windows variable', /%(?![0-9A-Fa-f]{2}\w*%[0-9A-Fa-f]{2})[A-Za-z_][\w()]*%/],
  ['systemd specifier', /%[A-Za-z](?![A-Za-z0-9])/],
  // `docker run --env-file` keeps the quotes around a value.
  ['shell quote', /^["']/],
]

/** Describes the unexpanded syntax in `text`, such as `the unexpanded shell variable $HOME`. */
export function findUnexpanded(text: string): string | undefined {
  for (const [kind, pattern] of SYNTAX) {
    const [found] = pattern.exec(text) ?? []
    if (found !== undefined) return `the unexpanded ${kind} ${found}`
  }
  return undefined
}

export interface UnexpandedPath {
  readonly setting: readonly string[]
  readonly value: string
  /** From `findUnexpanded`. */
  readonly syntax: string
  /**
   * Whether the literal path exists. An earlier release may have stored data there, and refusing
   * the path would abandon that data.
   */
  readonly isInUse: boolean
}

interface StorageSettings {
  readonly data?: unknown
  readonly store: { readonly type?: unknown; readonly path?: unknown }
}

/**
 * Checks `store.path` and `data`, which need not be valid yet. Reads the disk only for a path with
 * such syntax.
 */
export function unexpandedPaths({ data, store }: StorageSettings): UnexpandedPath[] {
  const check = (setting: string[], value: unknown, file = '') => {
    if (typeof value !== 'string') return []
    const syntax = findUnexpanded(value)
    if (syntax === undefined) return []
    return [{ setting, value, syntax, isInUse: existsSync(join(value, file)) }]
  }
  const isStoreInData = (store.type ?? 'sqlite') === 'sqlite' && store.path === undefined
  // If the store is elsewhere, the folder holds only the history and the admin socket.
  return [
    ...check(['store', 'path'], store.path),
    ...check(['data'], data, isStoreInData ? STORE_FILE : ''),
  ]
}

/** Why a path with `syntax` is refused. Completes "<setting>: …". */
export function explainUnexpanded(syntax: string): string {
  return `has ${syntax}, which fencing-proxy does not expand; write the full path, or let a shell expand it`
}
