/** What a mark that shuts the owners out means for the switch to enforcing. */
import { wasLetThrough } from '../diagnosis/entries.ts'
import type { Finding } from '../findings/finding.ts'
import type { ScopeView } from '../views.ts'
import type { Described } from './finding-text.ts'

/** Replaces the advice to enforce. */
export function unlessMarkIsWrong(described: Described, all: readonly Finding[]): Described {
  if (!all.some(({ kind }) => kind === 'mark_too_high' || kind === 'locked_out')) return described
  const what = 'Keep observing until the mark is corrected.'
  const why = 'Enforcing would refuse every write with a token below it.'
  return { ...described, advice: [{ what, why }] }
}

/** Whether the last stale write in each of these scopes was forwarded. */
export function onlyObserved(scopes: readonly string[], busy: readonly ScopeView[]): boolean {
  return busy
    .filter(({ scope }) => scopes.includes(scope))
    .flatMap(({ history }) => history.find(({ event }) => event === 'stale_write') ?? [])
    .every(wasLetThrough)
}
