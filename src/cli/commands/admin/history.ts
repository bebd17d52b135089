/** `fencing-proxy history`. */
import { TROUBLE_HEADER } from '../../../explain/views.ts'
import { parseSpan } from '../../../base/duration.ts'
import { nearest } from '../../../config/errors.ts'
import { HISTORY_EVENTS, type HistoryEntry } from '../../../evidence/history/history.ts'
import { historyLinesOf } from '../../../explain/scope/history-lines.ts'
import { historyTable } from '../../output/history.ts'
import { CommandError, type ProxyClient, readJson } from '../../admin-client.ts'
import {
  type AdminFlags,
  type AdminRun,
  suggest,
  PAGE_SIZE,
  noteTroubles,
  jsonItems,
} from './run.ts'

export interface HistoryFlags extends AdminFlags {
  readonly since?: string
  readonly event?: string
}

export async function listHistory(
  it: AdminRun,
  scope: string | undefined,
  flags: HistoryFlags,
): Promise<void> {
  const { host } = it
  const query = await historyQuery(it.proxy, scope, flags)
  const layOut = historyTable(host.screen, scope === undefined)
  let begins = '['
  let listed = 0
  const troubles = new Set<string | undefined>()
  for await (const { entries, trouble } of historyPages(
    it.proxy,
    query,
    flags.since !== undefined,
  )) {
    troubles.add(trouble)
    if (flags.json) await host.print(begins + jsonItems(entries, listed))
    else if (entries.length > 0)
      await host.print(layOut(historyLinesOf(entries), await it.proxy.now()))
    begins = ''
    listed += entries.length
  }
  if (flags.json) await host.print('\n]\n')
  const isComplete = noteTroubles(host, troubles)
  if (flags.json) return
  if (listed === 0 && !isComplete) host.note('No matching entry was found.')
  else if (listed === 0) {
    host.note('The history has no matching entries. Old entries are deleted (history.keep).')
    if (scope !== undefined) suggest(it, 'To see the names of scopes', { name: 'scopes' })
  } else if (flags.since === undefined) {
    host.note('These are the newest entries. For a whole period: --since 2h, or --since 3d')
  }
}

async function historyQuery(
  proxy: ProxyClient,
  scope: string | undefined,
  { since, event }: HistoryFlags,
): Promise<URLSearchParams> {
  const query = new URLSearchParams()
  if (scope !== undefined) query.set('scope', scope)
  if (since !== undefined) {
    const ms = parseSpan(since)
    if (ms === undefined)
      throw new CommandError(`--since must be a time such as 10m, 2h or 3d, not "${since}"`, true)
    query.set('since', new Date((await proxy.now()) - ms).toISOString())
  }
  for (const name of event?.split(',') ?? []) {
    if (!EVENTS.includes(name)) throw new CommandError(unknownEvent(name), true)
    query.append('event', name)
  }
  return query
}

export const EVENTS: readonly string[] = HISTORY_EVENTS

const NEWEST = 200

/** Yields one page with the newest entries or, if `all` is set, every page. */
async function* historyPages(proxy: ProxyClient, query: URLSearchParams, all: boolean) {
  query.set('limit', String(all ? PAGE_SIZE : NEWEST))
  let earlier = new Set<string>()
  for (;;) {
    const { entries, trouble } = await askHistory(proxy, query)
    // Pages overlap, because an entry spans a period, and several can share a timestamp.
    const fresh = entries.filter((entry) => !earlier.has(JSON.stringify(entry)))
    yield { entries: fresh, trouble }
    const last = fresh.at(-1)
    if (!all || entries.length < PAGE_SIZE || last === undefined) return
    earlier = new Set(entries.map((entry) => JSON.stringify(entry)))
    query.set('before', new Date(Date.parse(last.until) + 1).toISOString())
  }
}

/** One page of entries, and why some may be missing. */
export async function askHistory(proxy: ProxyClient, query: URLSearchParams) {
  const response = await proxy.open({ path: `/history?${query.toString()}` })
  const header = response.headers[TROUBLE_HEADER]
  const trouble = typeof header === 'string' ? decodeURIComponent(header) : undefined
  return { entries: (await readJson(response)) as HistoryEntry[], trouble }
}

function unknownEvent(event: string): string {
  const near = nearest(event, EVENTS)
  const hint = near === undefined ? '' : ` Did you mean ${near}?`
  return `there is no event "${event}".${hint} The events are ${EVENTS.join(', ')}`
}
