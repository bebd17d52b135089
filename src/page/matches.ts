/** Finds and ranks the scopes for a search. Pure. */
import { groupBy } from '../base/lists.ts'
import type { HistoryEntry } from '../evidence/history/history.ts'
import type { Raiser, ScopeRow, ScopeView } from '../explain/views.ts'
import { readable } from '../explain/words.ts'
import type { Responses } from './live.ts'

/** A name under which a scope can be found. */
export interface Match {
  readonly scope: string
  readonly name: string
  /** What the name has to do with the scope, unless it is the scope's own. */
  readonly note?: string | undefined
}

/** Removes what is often copied with a name: its quotes, or the method before a path. */
export function queryOf(typed: string): string {
  const text = typed.trim().replace(/^["'`“‘](.+)["'`”’][.,:]?$/, '$1')
  return text.replace(/^[A-Z]+ (?=\/)/, '')
}

/**
 * Searches the rows from the store, and the responses that the page shows. Only those have the
 * waiting clients, and the scopes without a mark. An exact name comes first, then the names of
 * scopes, then those of clients, each with the shortest first. `meant` is the scope of the query as a
 * path.
 */
export function findMatches(
  query: string,
  rows: readonly ScopeRow[],
  responses: Responses | undefined,
  meant?: string,
): Match[] {
  if (query === '') return []
  const { busy = [], recent = [] } = responses?.overview ?? {}
  const open =
    responses?.scope === undefined || 'detail' in responses.scope ? [] : [responses.scope]
  const rankOf = ({ scope, name }: Match) => (name === query ? 0 : name === scope ? 1 : 2)
  const matches = [
    ...rows.flatMap(namesInRow),
    ...[...open, ...busy].flatMap(namesInView),
    ...recent.flatMap(namesInEntry),
  ]
    .filter(({ name }) => name === meant || name.toLowerCase().includes(query.toLowerCase()))
    .sort(
      (a, b) =>
        rankOf(a) - rankOf(b) || a.name.length - b.name.length || a.scope.localeCompare(b.scope),
    )
  return groupBy(matches, ({ scope }) => scope).map(([best]) => best)
}

function namesInRow({ scope, holder, done }: ScopeRow): Match[] {
  if (holder === undefined) return [{ scope, name: scope }]
  const note = `${done ? 'done' : 'held'} by ${readable(holder)}`
  return [scope, holder].map((name) => ({ scope, name, note }))
}

function namesInView(view: ScopeView): Match[] {
  const { scope, asking, waits, writes, raisedBy = {}, history } = view
  return [
    ...namesInRow(view),
    ...[...asking, ...waits].flatMap((one) => namesOfClient(scope, one, 'is waiting')),
    ...writes.flatMap((one) => namesOfClient(scope, one, 'is writing')),
    ...namesOfClient(scope, raisedBy, 'raised the mark'),
    ...history.flatMap(namesInEntry),
  ]
}

function namesInEntry({ scope, ...sender }: HistoryEntry): Match[] {
  if (scope === undefined) return []
  return [{ scope, name: scope }, ...namesOfClient(scope, sender, 'is in its history')]
}

function namesOfClient(
  scope: string,
  { holder, client, remote, by }: Raiser,
  does: string,
): Match[] {
  return [holder, client, remote, by]
    .filter((name) => name !== undefined)
    .map((name) => ({ scope, name, note: `${readable(name)} ${does}` }))
}
