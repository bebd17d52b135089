/** What to do about writes without a route. Only the user knows which writes belong together, so this offers choices. */
import { unique } from '../../base/lists.ts'
import type { Advice } from '../diagnosis/advice.ts'
import type { NoRoute, Suggestion } from '../findings/finding.ts'
import type { Launch, Overview } from '../views.ts'
import { listNames, readable } from '../words.ts'
import { adviseChange, fileWithRoutes, runCommand, SAME_PLACE, serveCommand } from './commands.ts'
import { askIfReads, nameHeaders } from './remedies.ts'
import { nameRequest } from './wording.ts'

/** It stands for the name of the user's lock, and also works as it is. */
const LOCK = 'my-lock'

export function remedyNoRoute(finding: NoRoute, overview: Overview): Advice[] {
  const { unroutable } = finding
  const advice = [...askIfReads(finding, overview), ...offerRoutes(finding, overview)]
  if (unroutable === undefined) return advice
  const what = `Write a route for ${nameRequest(unroutable)} yourself, or change that request.`
  return [...advice, { what, why: readable(unroutable.detail, 400) }]
}

function offerRoutes(finding: NoRoute, overview: Overview): Advice[] {
  const { suggestions, replacement, handling, isEnforcing = false } = finding
  const { launch } = overview
  const routes = replacement === undefined ? suggestions : [replacement]
  if (routes.length === 0) return []
  const place = replacement === undefined ? 'end' : 'all'
  const why = explain(routes, isEnforcing)
  // Scanners send writes without a route, too.
  const lead = handling === 'refused' ? 'If they are yours,' : 'To fence them,'
  const keepsNames = replacement === undefined && (isEnforcing || routes[0]?.kind === 'declared')
  if (keepsNames || launch === undefined) {
    const kept = keepsNames ? `The present scopes keep their names. ${why}` : why
    return adviseChange({ lead, why: kept, place, routes }, launch)
  }
  const byPath = {
    lead: 'Or, for the stricter scopes by path,',
    why: `${why} A job then holds such a scope in place of a name.`,
    place,
    routes,
  } as const
  // Leases would refuse the tokens that workers have today.
  const addsLeases = !overview.leases && finding.hasTokens !== true && !launch.hasRoutes
  const next = addsLeases ? { ...launch, serve: [...launch.serve, '--leases'] } : launch
  return [
    ...(isEnforcing ? prepareRenaming(lead, overview) : []),
    ...offerDeclare(finding, next, overview, addsLeases),
    ...adviseChange(byPath, next),
  ]
}

function offerDeclare(
  finding: NoRoute,
  launch: Launch,
  overview: Overview,
  addsLeases: boolean,
): Advice[] {
  const { isEnforcing = false } = finding
  const hasLeases = overview.leases || addsLeases
  const lead = `${isEnforcing ? 'Then, to' : 'To'} fence every write under the name of its worker's lock,`
  const names = `in place of ${LOCK}. Jobs that change the same data must use the same name, which the proxy cannot check.`
  // Writes that pass today must not be refused before their senders have tokens.
  const observe = launch.observe || !isEnforcing
  const withLease = {
    what: 'Then start each job like this, with {url} in place of the URL of the API.',
    why: 'It takes a lease from the proxy.',
    command: runCommand(launch, LOCK, true),
  }
  const withToken = {
    what: hasLeases
      ? 'Or, if your workers have tokens of their own, run the proxy without leases, and start each job like this.'
      : withLease.what,
    why: `Take TOKEN from your lock service. Or make the worker itself send ${nameHeaders(launch, LOCK)}.`,
    command: runCommand(launch, LOCK, false),
  }
  const jobs = hasLeases ? [withLease, withToken] : [withToken]

  // The flag would replace all routes of the file, even those for readers.
  if (fileWithRoutes(launch) !== undefined) {
    const mode = observe && !launch.observe ? ', mode: observe' : ''
    const route = `{ path: '/**', declare: ['${LOCK}']${mode} }`
    const routes = [{ kind: 'declared', route }] as const
    const why = `List your names ${names}`
    return [...adviseChange({ lead, why, place: 'all', routes }, launch), ...jobs]
  }
  const replaces = launch.hasRoutes ? ' It replaces all routes.' : ''
  const shared = addsLeases ? ' With a shared store, --leases may need the setting advertise.' : ''
  const restart = {
    what: `${lead} restart the proxy like this.`,
    why: `Give --declare once for each name, ${names}${replaces} ${SAME_PLACE}${shared}`,
    command: serveCommand({ ...launch, observe }, { flag: '--declare', patterns: [LOCK] }),
  }
  return [restart, ...jobs]
}

/** The manual has these steps under "Changing scope names". */
function prepareRenaming(lead: string, { leases }: Overview): Advice[] {
  const lockOut = leases
    ? 'If a new name has ever been leased, lease it once there, with fencing-proxy run.'
    : 'Give each new scope a mark above all old tokens, with fencing-proxy raise SCOPE TOKEN.'
  return [
    {
      what: `${lead} first stop the workers and all proxies, because the scopes need new names.`,
      why: 'The present scopes cannot cover these writes. New names have no marks, so an old owner that returns could pass.',
    },
    {
      what: 'Lock out the old owners, before any worker reaches the new routes.',
      why: `Keep the store, and make the first start below on a port that no worker knows, as with --listen 127.0.0.1:18080. ${lockOut} See "Changing scope names" in the manual.`,
    },
  ]
}

function explain(routes: readonly Suggestion[], isEnforcing: boolean): string {
  const scopes = listNames(unique(routes.flatMap(({ scope }) => (scope ? readable(scope) : []))))
  const [{ kind } = { kind: 'wide' }] = routes
  if (kind === 'declared') return 'The workers name the scopes of these writes, too.'
  if (kind !== 'narrow')
    return `These writes share the scope ${scopes}, so all their workers need one lock, and take turns.`
  const steps = isEnforcing ? ', after the steps under "Changing scope names" in the manual' : ''
  return `Each id gets a scope, such as ${scopes}. Does each id have its own lock, and does no other path change it? If not, let the workers name their locks with --declare${steps}.`
}
