/** Builds the lists of scopes on the page. `../status/` builds the overall status. */
import { groupBy } from '../../base/lists.ts'
import { OVERLAPPED } from '../../evidence/records/types.ts'
import { isApiFailure, nameFailure, nameReason } from '../findings/wording.ts'
import { MOST_BUSY, MOST_RECENT, type Overview, type RecentEntry } from '../views.ts'
import { ago, andOthers, countOf, duration, HOUR, readable, type Tone } from '../words.ts'
import { causeOf, nounOf, TAKES_OVER, wasLetThrough } from './entries.ts'
import { senderOf } from './owners.ts'
import { scopeSettingsOf, situationOf, type Situation } from './situation.ts'
import { urgencyOf, type Urgency } from './urgency.ts'
import { describeMark } from './verdict.ts'

export interface Group {
  readonly title: string
  readonly tone?: Tone
  readonly scopes: readonly Line[]
}

interface Line {
  /** The exact name. It is not sanitized. */
  readonly scope: string
  readonly text: string
}

/**
 * The groups that have a scope, the most urgent first. Each scope is in the first group that it
 * belongs to.
 */
export function groupScopes(overview: Overview): Group[] {
  const now = Date.parse(overview.now)
  const situations = overview.busy
    .map((view) => situationOf(view, scopeSettingsOf(overview), now))
    // An unresponsive upstream is more urgent than a silent lease holder.
    .sort((a, b) => Number(a.blocker?.is === 'lease') - Number(b.blocker?.is === 'lease'))
  const busy = (urgency: Urgency) =>
    situations
      .filter((one) => urgencyOf(one) === urgency)
      .map((one) => ({ scope: one.view.scope, text: describeState(one) }))
  const recent = (isListed: (entry: RecentEntry) => boolean) =>
    describeRecent(overview.recent.filter(isListed), now)
  const recorded = (isListed: (reason: string) => boolean, name: (reason: string) => string) =>
    overview.routes
      .flatMap(({ scopes = [] }) => scopes)
      .filter(({ reason, at }) => isListed(reason) && now - Date.parse(at) < HOUR)
      .sort((a, b) => b.at.localeCompare(a.at))
      .map(({ scope, reason, at }) => ({ scope, text: `a write ${name(reason)}, ${ago(at, now)}` }))
  const overlapped = recorded((reason) => reason === OVERLAPPED, nameReason)
  const [stuck, blocked] = [busy('stuck'), busy('waiting')]
  // Omit new owners while scopes are blocked, because they would distract from the waits.
  const owners =
    stuck.length + blocked.length > 0 ? [] : recent(({ event }) => TAKES_OVER.includes(event))
  const groups: Group[] = [
    { title: 'Stuck', tone: 'wait', scopes: stuck },
    { title: 'Mark too high', tone: 'refused', scopes: busy('high mark') },
    { title: 'Locked out manually', tone: 'refused', scopes: busy('locked out') },
    { title: 'Blocked', tone: 'wait', scopes: blocked },
    { title: 'Continues automatically', tone: 'wait', scopes: busy('soon') },
    { title: 'No response yet', tone: 'wait', scopes: busy('slow') },
    { title: 'Failed at the API', tone: 'wait', scopes: recorded(isApiFailure, nameFailure) },
    { title: 'Queued for a lease', scopes: busy('queued') },
    {
      title: 'Writes let through',
      tone: 'refused',
      scopes: [...recent(wasLetThrough), ...overlapped],
    },
    { title: 'Writes refused', tone: 'refused', scopes: recent(wasRefused) },
    { title: 'New owners', scopes: owners },
  ]
  const listed = new Set<string>()
  return groups.flatMap((group) => {
    const scopes = group.scopes.filter(({ scope }) => !listed.has(scope) && listed.add(scope))
    return scopes.length === 0 ? [] : { ...group, scopes }
  })
}

/** Whether the overview has reached a limit, so that the groups may lack scopes. */
export function mayOmitScopes({ busy, recent }: Overview): boolean {
  const kinds = groupBy(recent, ({ event, result }) => `${event} ${result}`)
  return busy.length >= MOST_BUSY || kinds.some(({ length }) => length >= MOST_RECENT)
}

function wasRefused(entry: RecentEntry): boolean {
  return causeOf(entry) !== undefined && !wasLetThrough(entry)
}

function describeState({ view, now, blocker, waiting: [first] }: Situation): string {
  if (blocker?.is === 'lease' && blocker.isSilent)
    return `${readable(blocker.lease.holder, 40)} has been silent for ${duration(now - blocker.heardAt)}`
  if (first === undefined) return describeMark(view, now)
  return `${first.who} has waited for ${duration(now - first.since)}`
}

/** Describes the newest entry of each scope. The scope's own history lists the other entries. */
function describeRecent(entries: readonly RecentEntry[], now: number): Line[] {
  const newestFirst = entries.toSorted((a, b) => b.until.localeCompare(a.until))
  return groupBy(newestFirst, ({ scope }) => scope).flatMap(([entry]) => {
    const { scope, count, senders, until } = entry
    const cause = causeOf(entry)
    const who =
      cause === undefined
        ? senderOf(entry)
        : `${countOf(count, nounOf([entry]))} of ${andOthers(senderOf(entry), senders)}, ${nameReason(cause)}`
    return scope === undefined ? [] : { scope, text: `${who}, ${ago(until, now)}` }
  })
}
