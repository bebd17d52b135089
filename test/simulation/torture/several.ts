/** Writes in several scopes. Their `scope` and `token` are lists, as in the headers. */
import type { IncomingMessage } from 'node:http'
import type { Happening } from './history.ts'

export const BULK_PATH = '/bulk'

export function isList(scope: string): boolean {
  return scope.includes(', ')
}

/** The scope of a request at the upstream. The checker compares it with what the worker sent. */
export function scopeAtUpstream({ url = '', headers }: IncomingMessage): string {
  return url === BULK_PATH ? String(headers['fencing-scope']) : url.replace(/\/[^/]*$/, '')
}

/** Rewrites each write in several scopes as one write in each, so that every rule applies in each. */
export function byScope(happenings: readonly Happening[]): Happening[] {
  const scopesOf = new Map<string, string[]>()
  return happenings.flatMap((it) => {
    if (!('write' in it)) return it
    if (it.kind === 'sent' && isList(it.scope)) scopesOf.set(it.write, it.scope.split(', '))
    return scopesOf.get(it.write)?.map((scope, i) => partOf(it, scope, i)) ?? it
  })
}

function partOf(it: Extract<Happening, { write: string }>, scope: string, i: number): Happening {
  const write = `${it.write} in ${scope}`
  const item = (list: string) => list.split(', ')[i] ?? ''
  switch (it.kind) {
    case 'sent':
      return { ...it, write, scope, token: item(it.token), partOf: it.write }
    case 'begun':
      return { ...it, write, scope: item(it.scope), token: item(it.token) }
    case 'received': {
      // A 409 says something about the mark only in the scopes that it names. 424 is Failed Dependency.
      const isElsewhere = it.status === 409 && it.scopes?.includes(scope) === false
      return { ...it, write, status: isElsewhere ? 424 : it.status }
    }
    default:
      return { ...it, write }
  }
}
