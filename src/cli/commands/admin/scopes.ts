/** `fencing-proxy scopes`. */
import { MOST_BUSY, type Overview, type ScopeList } from '../../../explain/views.ts'
import { capitalized } from '../../../base/text.ts'
import { situationOf } from '../../../explain/scope/situation.ts'
import { urgencyOf } from '../../../explain/scope/urgency.ts'
import { command, duration } from '../../../explain/words.ts'
import { sanitize, sanitizedJson } from '../../output/sanitize.ts'
import { RefusedError, type ProxyClient } from '../../admin-client.ts'
import { scopeTable, stuckTable } from '../../output/scopes.ts'
import {
  type AdminFlags,
  type AdminRun,
  suggest,
  PAGE_SIZE,
  noteTroubles,
  jsonItems,
} from './run.ts'
import { askHistory } from './history.ts'

export interface ScopesFlags extends AdminFlags {
  readonly waiting?: true
  readonly held?: true
}

export async function listScopes(
  it: AdminRun,
  prefix: string,
  { held, json }: ScopesFlags,
): Promise<void> {
  const { host, proxy } = it
  const query = new URLSearchParams({
    prefix,
    held: String(held === true),
    limit: String(PAGE_SIZE),
  })
  const layOut = scopeTable(host.screen)
  let listed = 0
  let list: ScopeList
  const troubles = new Set<string | undefined>()
  do {
    list = (await proxy.ask({ path: `/scopes?${query.toString()}` })) as ScopeList
    const { scopes, next, ...others } = list
    if (json) {
      // The pages are merged into one JSON document, which has the shape of a single page.
      const head = query.has('after')
        ? ''
        : `${JSON.stringify({ ...others, next: null }).slice(0, -1)},"scopes":[`
      await host.print(head + jsonItems(scopes, listed))
    } else if (scopes.length > 0) await host.print(layOut(scopes, await proxy.now()))
    listed += scopes.length
    troubles.add(list.trouble)
    query.set('after', next ?? '')
  } while (list.next !== null)
  if (json) await host.print('\n]}\n')
  const isComplete = noteTroubles(host, troubles)
  if (json) return
  if (list.settlingMs > 0) {
    host.note(
      `Writes of an earlier run or a silent replica may still take effect, so newer owners wait for up to ${duration(list.settlingMs)}.`,
    )
  }
  if (listed > 0)
    suggest(it, 'To see who waits, and for what', { name: 'scopes', rest: '--waiting' })
  else if (!isComplete) host.note('No scope was found.')
  else if (list.total === 0) {
    host.note(
      'No scope has a mark yet, or all marks were pruned. Refused writes set none, nor do writes on routes with mode: pass.',
    )
    suggest(it, 'To see what became of the writes so far', { name: 'status' })
  } else {
    const what = [held && 'are leased', prefix !== '' && `begin with ${sanitize(prefix)}`]
    host.note(
      `There are ${list.total} scopes, but none that ${what.filter(Boolean).join(' and ')}.`,
    )
    suggest(it, 'To see all', { name: 'scopes' })
  }
}

/** Lists the scopes with waiting clients. Uses the overview, which needs no scan of all scopes. */
export async function listStuck(
  it: AdminRun,
  prefix: string,
  { held, json }: ScopesFlags,
): Promise<void> {
  const { host, proxy } = it
  const overview = (await proxy.ask({ path: '/overview' })) as Overview
  const { busy, settings, total, trouble } = overview
  const situations = busy
    .filter(({ scope, holder }) => scope.startsWith(prefix) && !(held && holder === undefined))
    .map((view) => situationOf(view, settings, Date.parse(overview.now)))
  const stuck = situations.filter(
    ({ waiting, blocker }) => waiting.length > 0 && blocker !== undefined,
  )
  const scopes = stuck.map(({ view }) => view)
  // Only the history records new owners that have stopped waiting, so the list may be incomplete
  // without it. The history's `trouble` also reports replicas that do not respond.
  const hasHistory = noteTroubles(host, [await historyTrouble(proxy)])
  if (trouble !== undefined) host.note(`${capitalized(sanitize(trouble))}.`)
  const routeWaits = routeWaitsOf(overview)
  for (const cause of routeWaits) host.note(`${capitalized(sanitize(cause))}.`)
  const isComplete = hasHistory && overview.replicas.every((other) => other.trouble === undefined)
  if (json) return host.print(`${sanitizedJson({ total, next: null, trouble, scopes })}\n`)
  const isCut = busy.length >= MOST_BUSY
  const [first] = scopes
  if (first !== undefined) {
    await host.print(stuckTable(stuck, host.screen))
    if (isCut) host.note('There may be more. These have waited the longest.')
    suggest(it, 'To see what blocks the first, and what to do', command('show', first.scope))
  } else if (routeWaits.length > 0) {
    suggest(it, 'To see what to do', { name: 'status' })
  } else {
    if (isCut) host.note(`Only ${MOST_BUSY} busy scopes were examined.`)
    host.note(isComplete && !isCut ? 'Nobody waits.' : 'No waiting client was found.')
    suggest(it, 'If writes fail, see what was refused', { name: 'history', rest: '--since 1h' })
  }
  const silent = situations.find((one) => one.waiting.length === 0 && urgencyOf(one) === 'waiting')
  if (silent !== undefined)
    suggest(it, 'A silent holder keeps others out of a scope', command('show', silent.view.scope))
}

/**
 * Returns the reasons why whole routes wait. The waiting writes of such a route are not listed
 * under any scope.
 */
function routeWaitsOf({ findings }: Overview): string[] {
  const causes = findings.flatMap((finding) =>
    finding.kind === 'condition' && finding.event === 'routes_waiting' ? finding.cause : [],
  )
  return [...new Set(causes)]
}

/** Returns why the history of some replica cannot be read, or undefined if all can be read. */
async function historyTrouble(proxy: ProxyClient): Promise<string | undefined> {
  try {
    return (await askHistory(proxy, new URLSearchParams({ event: 'started', limit: '1' }))).trouble
  } catch (error) {
    if (!(error instanceof RefusedError)) throw error
    return `the history cannot be read (${error.detail})`
  }
}
