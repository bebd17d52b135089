/** Combines the data of scopes from the store and all replicas. */
import { unique } from '../../base/lists.ts'
import { type MarkRow } from '../../core/store/store.ts'
import { historyOf, joinTroubles, rowOf, troublesOf, viewsOf } from './compose.ts'
import { compareScopes } from '../peers/live.ts'
import type { AdminContext } from '../dependencies.ts'
import type { StoreResult } from './marks.ts'
import { askAll } from '../peers/client.ts'
import type { ScopeList, ScopeRow, ScopeView } from '../../explain/views.ts'

export interface ListQuery {
  readonly prefix: string
  /** Part of the name of a scope or a holder. */
  readonly q?: string
  readonly waiting: boolean
  readonly held: boolean
  readonly after?: string
  readonly limit: number
}

/** How many names a search reads from the store at a time. */
const SEARCHED_AT_ONCE = 1_000

/** After this time, a search returns what it has found. The next page continues from there. */
const SEARCH_MS = 500

/** One page of scopes, sorted by name. */
interface Page {
  readonly scopes: readonly string[]
  /** Undefined if the store does not respond. */
  readonly rows: ReadonlyMap<string, MarkRow> | undefined
  readonly next: string | null
  /** Why some scopes or marks are missing. */
  readonly trouble?: string | undefined
}

export async function listScopes(context: AdminContext, query: ListQuery): Promise<ScopeList> {
  const { marks, replica } = context
  const counting = marks.count()
  const startsInMemory = query.waiting || query.held
  const stored = startsInMemory ? undefined : await pageInStore(context, query)
  const page = stored?.response ?? (await pageInMemory(context, query))
  const { replies, others } = await askAll(context, 'read', page.scopes)
  const trouble = joinTroubles([stored?.trouble ?? page.trouble, ...troublesOf(others)])
  const text = query.q?.toLowerCase() ?? ''
  const isWanted = ({ scope, holder }: ScopeRow) =>
    (!query.held || holder !== undefined) &&
    [scope, holder ?? ''].some((name) => name.toLowerCase().includes(text))
  const total = await counting
  return {
    scopes: viewsOf(page.scopes, page.rows, replies, []).map(rowOf).filter(isWanted),
    next: page.next,
    total,
    meant: query.q?.includes('/') === true ? context.leasable.meant(query.q) : undefined,
    settlingMs: Math.ceil(replica.status.settlingMs),
    ...(trouble !== undefined && { trouble }),
  }
}

/** A page of all scopes. */
async function pageInStore(
  context: AdminContext,
  { prefix, q = '', after, limit }: ListQuery,
): Promise<StoreResult<Page>> {
  const { marks } = context
  if (q === '') {
    const { response: rows, trouble, error } = await marks.list(prefix, after, limit)
    return rows === undefined
      ? { trouble, error }
      : { response: pageOf(rows, rows.length === limit) }
  }
  const until = performance.now() + SEARCH_MS
  const text = q.toLowerCase()
  const { replies } = await askAll(context, 'find', { which: 'held', prefix, after, text, limit })
  const held = new Set(replies.flatMap(({ response }) => response))
  const found: MarkRow[] = []
  let last = after
  for (;;) {
    const { response: rows, trouble, error } = await marks.list(prefix, last, SEARCHED_AT_ONCE)
    if (rows === undefined) return { trouble, error }
    for (const row of rows) {
      if (!row.scope.toLowerCase().includes(text) && !held.has(row.scope)) continue
      found.push(row)
      if (found.length === limit) return { response: pageOf(found, true) }
    }
    last = rows.at(-1)?.scope
    if (rows.length < SEARCHED_AT_ONCE) return { response: pageOf(found, false) }
    if (performance.now() > until)
      return { response: { ...pageOf(found, false), next: last ?? null } }
  }
}

/** A page of the active or leased scopes. */
async function pageInMemory(
  context: AdminContext,
  { prefix, q, waiting, held, after, limit }: ListQuery,
): Promise<Page> {
  const where = { prefix, after, limit }
  const searches = [
    ...(waiting || !held ? [{ ...where, which: waiting ? 'waiting' : 'busy' } as const] : []),
    // Only the leader knows the holders, so a search for waiting clients cannot filter by holder
    // here.
    ...(waiting ? [] : [{ ...where, which: 'held', text: q?.toLowerCase() } as const]),
  ]
  const responses = await Promise.all(searches.map((search) => askAll(context, 'find', search)))
  const names = responses.flatMap(({ replies }) => replies.flatMap(({ response }) => response))
  const scopes = unique(names).sort(compareScopes).slice(0, limit)
  const { response: rows, trouble } = await context.marks.read(scopes)
  const next = scopes.length === limit ? (scopes.at(-1) ?? null) : null
  return { scopes, rows, next, trouble }
}

/**
 * Full views of these scopes, each with its newest `entries` history entries. Omits idle scopes
 * without a mark.
 */
export async function viewScopes(
  context: AdminContext,
  scopes: readonly string[],
  entries: number,
): Promise<ScopeView[]> {
  const [marks, live, recalled] = await Promise.all([
    context.marks.read(scopes),
    askAll(context, 'read', scopes),
    askAll(context, 'recall', { scopes, limit: entries }),
  ])
  const history = historyOf(recalled.replies)
  return viewsOf(scopes, marks.response, live.replies, history).map((view) => ({
    ...view,
    history: view.history.slice(0, entries),
  }))
}

/**
 * Returns the view of the first of these scopes about which anything is known, without its history.
 * `troubles` say why the view may be incomplete. Rejects with a `StoreError` if no scope was found
 * and the store could not be read.
 */
export async function viewFirst(
  context: AdminContext,
  scopes: readonly string[],
): Promise<{
  readonly view: ScopeView | undefined
  readonly troubles: readonly (string | undefined)[]
}> {
  const [marks, live] = await Promise.all([
    context.marks.read(scopes),
    askAll(context, 'read', scopes),
  ])
  const [view] = viewsOf(scopes, marks.response, live.replies, [])
  if (view === undefined && marks.error !== undefined) throw marks.error
  return { view, troubles: [marks.trouble, ...troublesOf(live.others)] }
}

function pageOf(found: readonly MarkRow[], isMore: boolean): Page {
  const scopes = found.map(({ scope }) => scope)
  const rows = new Map(found.map((row) => [row.scope, row]))
  return { scopes, rows, next: isMore ? (scopes.at(-1) ?? null) : null }
}
