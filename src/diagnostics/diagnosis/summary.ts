/** The lists of scopes on the page. The overall status is in `../status/`. */
import { groupBy } from '../../base/lists.ts'
import { nameReason } from '../findings/wording.ts'
import type { Overview, RecentEntry } from '../views.ts'
import { andOthers, clockTime, duration, readable, thousands, type Tone } from '../words.ts'
import { causeOf, wasLetThrough } from './entries.ts'
import { senderOf } from './owners.ts'
import { ownerName, scopeSettingsOf, situationOf, type Situation } from './situation.ts'
import { SOON, unansweredMs, urgencyOf, type Urgency } from './urgency.ts'

export interface Group {
  readonly title: string
  readonly tone?: Tone
  readonly scopes: readonly Line[]
}

export interface Line {
  /** The exact name, for the admin API. */
  readonly scope: string
  /** The name, sanitized for display. */
  readonly name: string
  readonly text: string
}

/** Limits each list of past events. */
const MAX_LINES = 10

/** The groups that have a scope, stuck scopes first. */
export function groupScopes(overview: Overview): Group[] {
  const { busy, recent } = overview
  const now = Date.parse(overview.now)
  const situations = busy.map((view) => situationOf(view, scopeSettingsOf(overview), now))
  const those = (urgency: Urgency, among = situations) =>
    among
      .filter((situation) => urgencyOf(situation) === urgency)
      // An unresponsive upstream is more urgent than a silent lease holder.
      .toSorted((a, b) => rank(a) - rank(b))
      .map((situation) => line(situation.view.scope, stateOf(situation)))
  const awaited = situations.filter(({ waiting }) => waiting.length > 0)
  const others = situations.filter(({ waiting }) => waiting.length === 0)
  const [stuck, waiting] = [those('stuck'), those('waiting', awaited)]
  const groups: Group[] = [
    { title: 'Stuck', tone: 'wait', scopes: stuck },
    { title: 'Mark too high', tone: 'refused', scopes: those('high mark') },
    { title: 'Locked out manually', tone: 'refused', scopes: those('locked out') },
    { title: 'Long waits', tone: 'wait', scopes: waiting },
    { title: 'Silent holders', tone: 'wait', scopes: those('waiting', others) },
    { title: 'Continues automatically', tone: 'wait', scopes: those('soon') },
    { title: 'No response yet', tone: 'wait', scopes: those('slow') },
    { title: 'Queued for a lease', scopes: those('queued') },
    { title: 'Writes refused', tone: 'refused', scopes: refusals(recent, false, now) },
    { title: 'Writes let through', tone: 'refused', scopes: refusals(recent, true, now) },
  ]
  const listed = new Set(groups.flatMap(({ scopes }) => scopes.map(({ scope }) => scope)))
  // These would distract from the waits.
  const owners = stuck.length + waiting.length > 0 ? [] : newOwners(recent, now)
  groups.push({ title: 'New owners', scopes: owners.filter(({ scope }) => !listed.has(scope)) })
  return groups.filter(({ scopes }) => scopes.length > 0)
}

function line(scope: string, text: string): Line {
  return { scope, name: readable(scope), text }
}

/** One line for each scope, with the texts of its first entries. */
function linesOf(
  entries: readonly RecentEntry[],
  describe: (entry: RecentEntry) => string,
  most = 1,
): Line[] {
  const scoped = entries
    .filter(({ scope }) => scope !== undefined)
    .toSorted((a, b) => b.until.localeCompare(a.until))
  return groupBy(scoped, ({ scope = '' }) => scope)
    .slice(0, MAX_LINES)
    .map((ofScope) => line(ofScope[0].scope ?? '', ofScope.slice(0, most).map(describe).join('; ')))
}

function rank({ blocker }: Situation): number {
  return blocker?.is === 'lease' ? 1 : 0
}

/** The status of a busy scope, in a few words. */
function stateOf(situation: Situation): string {
  const { view, now, waiting, blocker, owner, late } = situation
  const [first] = waiting
  if (urgencyOf(situation) === 'high mark')
    return `rising tokens ${situation.highMark?.isObserved === true ? 'would be' : 'are'} refused`
  if (urgencyOf(situation) === 'locked out') {
    return `${ownerName(situation, late.at(-1)?.owner.token ?? '')} still uses an old token`
  }
  if (blocker?.is === 'lease' && blocker.isSilent && urgencyOf(situation) !== 'slow')
    return `${readable(blocker.lease.holder, 40)} has been silent for ${duration(now - blocker.heardAt)}`
  if (first === undefined || blocker === undefined) {
    return `${ownerName(situation, owner.token)}, for ${duration(unansweredMs(view.writes, now))}`
  }
  if (blocker.is === 'lease')
    return `${first.who}, when ${readable(blocker.lease.holder, 40)} is done`
  const { unblockedBy } = blocker
  if (unblockedBy !== undefined && (blocker.is === 'settling' || unblockedBy - now <= SOON)) {
    return `${first.who}, in ${duration(unblockedBy - now)}`
  }
  return `${first.who} has waited for ${duration(now - first.since)}`
}

/** Writes that were refused, or would have been. */
function refusals(recent: readonly RecentEntry[], isForwarded: boolean, now: number): Line[] {
  const refused = recent.filter(
    (entry) => causeOf(entry) !== undefined && wasLetThrough(entry) === isForwarded,
  )
  const describe = (entry: RecentEntry) => {
    const { count, at, senders } = entry
    const time = clockTime(Date.parse(at), now)
    const times = count === 1 ? `at ${time}` : `${thousands(count)} times since ${time}`
    return `${andOthers(senderOf(entry), senders)}, ${nameReason(causeOf(entry) ?? '')}, ${times}`
  }
  return linesOf(refused, describe, 3)
}

function newOwners(recent: readonly RecentEntry[], now: number): Line[] {
  const takeovers = recent.filter(({ event }) => event === 'takeover' || event === 'lease_granted')
  // There may have been several, and `until` is the time of the newest.
  return linesOf(
    takeovers,
    (entry) => `${senderOf(entry)}, since ${clockTime(Date.parse(entry.until), now)}`,
  )
}
