import type { HistoryEntry, HistoryQuery } from '../../diagnostics/history/history.ts'
import { StoreError, type MarkRow } from '../../core/store/store.ts'
import { historyOf, joinTroubles, rowOf, troublesOf, viewsOf } from './compose.ts'
import { compareScopes } from '../peers/live.ts'
import type { Replies } from '../peers/local.ts'
import type { Marks, StoreResult } from './marks.ts'
import { askAll, type PeerClient } from '../peers/client.ts'
import type { ScopeList, ScopeRow, ScopeView } from '../../diagnostics/views.ts'

export interface ScopesDependencies {
  readonly marks: Marks
  readonly local: Replies
  /** The other replicas, if the store is shared. */
  readonly others: PeerClient | undefined
  /** See `ScopeList`. */
  readonly settlingMs: () => number
}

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

/** Some scopes, in their order. */
interface Page {
  readonly scopes: readonly string[]
  /** Undefined if the store does not respond. */
  readonly rows: ReadonlyMap<string, MarkRow> | undefined
  readonly next: string | null
  /** Why some scopes or marks are missing. */
  readonly trouble?: string | undefined
}

/** Combines scope data from the store and all replicas. */
export class Scopes {
  readonly #dependencies: ScopesDependencies

  constructor(dependencies: ScopesDependencies) {
    this.#dependencies = dependencies
  }

  async list(query: ListQuery): Promise<ScopeList> {
    const { marks, settlingMs } = this.#dependencies
    const counting = marks.count()
    const startsInMemory = query.waiting || query.held
    const stored = startsInMemory ? undefined : await this.#inStore(query)
    const page = stored?.response ?? (await this.#inMemory(query))
    const { replies, others } = await this.#ask('read', page.scopes)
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
      settlingMs: Math.ceil(settlingMs()),
      ...(trouble !== undefined && { trouble }),
    }
  }

  /** A page of all scopes. */
  async #inStore({ prefix, q = '', after, limit }: ListQuery): Promise<StoreResult<Page>> {
    const { marks } = this.#dependencies
    if (q === '') {
      const { response: rows, trouble } = await marks.list(prefix, after, limit)
      return rows === undefined ? { trouble } : { response: pageOf(rows, rows.length === limit) }
    }
    const until = performance.now() + SEARCH_MS
    const text = q.toLowerCase()
    const { replies } = await this.#ask('find', { which: 'held', prefix, after, text, limit })
    const held = new Set(replies.flatMap(({ response }) => response))
    const found: MarkRow[] = []
    let last = after
    for (;;) {
      const { response: rows, trouble } = await marks.list(prefix, last, SEARCHED_AT_ONCE)
      if (rows === undefined) return { trouble }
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
  async #inMemory({ prefix, q, waiting, held, after, limit }: ListQuery): Promise<Page> {
    const where = { prefix, after, limit }
    const searches = [
      ...(waiting || !held ? [{ ...where, which: waiting ? 'waiting' : 'busy' } as const] : []),
      // Only the leader knows the holders, so a search for waiting clients cannot filter by holder here.
      ...(waiting ? [] : [{ ...where, which: 'held', text: q?.toLowerCase() } as const]),
    ]
    const responses = await Promise.all(searches.map((search) => this.#ask('find', search)))
    const names = responses.flatMap(({ replies }) => replies.flatMap(({ response }) => response))
    const scopes = [...new Set(names)].sort(compareScopes).slice(0, limit)
    const { response: rows, trouble } = await this.#dependencies.marks.read(scopes)
    const next = scopes.length === limit ? (scopes.at(-1) ?? null) : null
    return { scopes, rows, next, trouble }
  }

  /** Full views of these scopes, each with its newest `entries` history entries. Omits idle scopes without a mark. */
  async view(
    scopes: readonly string[],
    entries: number,
  ): Promise<{ readonly views: readonly ScopeView[]; readonly trouble: string | undefined }> {
    const [marks, live, recalled] = await Promise.all([
      this.#dependencies.marks.read(scopes),
      this.#ask('read', scopes),
      this.#ask('recall', { scopes, limit: entries }),
    ])
    const history = historyOf(recalled.replies)
    const views = viewsOf(scopes, marks.response, live.replies, history).map((view) => ({
      ...view,
      history: view.history.slice(0, entries),
    }))
    return { views, trouble: marks.trouble }
  }

  /**
   * The first of these scopes of which anything is known, without its history, and why it may be incomplete. Rejects
   * with a `StoreError` if it is unknown whether there is one.
   */
  async first(scopes: readonly string[]): Promise<{
    readonly view: ScopeView | undefined
    readonly troubles: readonly (string | undefined)[]
  }> {
    const [marks, live] = await Promise.all([
      this.#dependencies.marks.read(scopes),
      this.#ask('read', scopes),
    ])
    const [view] = viewsOf(scopes, marks.response, live.replies, [])
    if (view === undefined && marks.trouble !== undefined) throw new StoreError(marks.trouble)
    return { view, troubles: [marks.trouble, ...troublesOf(live.others)] }
  }

  /** The newest entries first. Rejects with a `HistoryError`. */
  async history(query: HistoryQuery): Promise<HistoryEntry[]> {
    const { replies } = await this.#ask('history', query)
    return historyOf(replies).slice(0, query.limit)
  }

  #ask<Q extends keyof Replies>(operation: Q, args: Parameters<Replies[Q]>[0]) {
    return askAll(this.#dependencies.local, this.#dependencies.others, operation, args)
  }
}

function pageOf(found: readonly MarkRow[], isMore: boolean): Page {
  const scopes = found.map(({ scope }) => scope)
  const rows = new Map(found.map((row) => [row.scope, row]))
  return { scopes, rows, next: isMore ? (scopes.at(-1) ?? null) : null }
}
