import { capitalized } from '../../base/text.ts'
import { MOST_BUSY, type Overview, type RecentEntry, type ScopeView } from '../views.ts'
import type { HistoryEntry } from '../../telemetry/history/history.ts'
import { describeClientError } from './client-errors.ts'
import { senderOf } from './owners.ts'
import {
  OBSERVED,
  SOON,
  ownerName,
  situationOf,
  urgencyOf,
  type Situation,
  type Urgency,
} from './situation.ts'
import { describeUnrouted, isMisfit, isUnmatched, suggestRoute } from './unrouted.ts'
import { andOthers, clockTime, counted, duration, readable, thousands, type Tone } from './words.ts'

/** The overall status, and the scopes that need attention. */
export interface Summary {
  /** Such as "Two scopes are stuck." */
  readonly title: string
  readonly text: string
  /** Non-empty groups, stuck scopes first. Each scope is in one group only. */
  readonly groups: readonly {
    readonly title: string
    readonly tone?: Tone
    readonly scopes: readonly Line[]
  }[]
}

export interface Line {
  /** The exact name, for the admin API. Absent for a write that has no scope. */
  readonly scope?: string
  /** The name, sanitized for display. */
  readonly name: string
  readonly text: string
}

/** Limits each list of past events. */
const MAX_LINES = 10

export function summaryOf(overview: Overview): Summary {
  const { busy, recent, settings } = overview
  const now = Date.parse(overview.now)
  const scopes = busy.map((view) => {
    const situation = situationOf(view, settings, now)
    return { view, situation, urgency: urgencyOf(situation) }
  })
  const those = (urgency: Urgency) => scopes.filter((each) => each.urgency === urgency)
  // An unresponsive upstream is more urgent than a silent lease holder.
  const stuck = those('stuck').toSorted((a, b) => rank(a.situation) - rank(b.situation))
  const lines = (scopes: readonly { view: ScopeView; situation: Situation }[]) =>
    scopes.map(({ view, situation }) => line(view.scope, stateOf(situation)))
  const unrouted = (is: (entry: RecentEntry) => boolean): Line[] =>
    recent.filter(is).slice(0, MAX_LINES).map(describeUnrouted)

  const groups = [
    { title: 'Stuck', tone: 'wait', scopes: lines(stuck) },
    { title: 'Mark too high', tone: 'refused', scopes: lines(those('high mark')) },
    { title: 'Locked out manually', tone: 'refused', scopes: lines(those('locked out')) },
    { title: 'Continues automatically', tone: 'wait', scopes: lines(those('soon')) },
    { title: 'No response yet', tone: 'wait', scopes: lines(those('slow')) },
    { title: 'Queued for a lease', scopes: lines(those('queued')) },
    { title: 'Late writes refused', tone: 'refused', scopes: late(recent, false, now) },
    { title: 'Late writes let through', tone: 'refused', scopes: late(recent, true, now) },
    { title: 'Other writes refused', tone: 'refused', scopes: errors(recent) },
    { title: 'Writes without a route', tone: 'refused', scopes: unrouted(isUnmatched) },
    { title: 'Writes without a scope', tone: 'refused', scopes: unrouted(isMisfit) },
    // These would distract from the stuck scopes.
    { title: 'New owners', scopes: stuck.length > 0 ? [] : newOwners(recent, now) },
  ] as const
  const seen = new Set<string>()
  const slow = those('slow').map(({ situation }) => situation)
  return {
    ...withSettleWarning(
      withHighMarks(
        headline(overview, stuck.length, those('locked out').length, slow),
        those('high mark').length,
      ),
      overview,
    ),
    groups: groups
      .map((group) => ({
        ...group,
        scopes: group.scopes.filter(
          ({ scope }) => scope === undefined || (!seen.has(scope) && seen.add(scope)),
        ),
      }))
      .filter(({ scopes }) => scopes.length > 0),
  }
}

function line(scope: string, text: string): Line {
  return { scope, name: readable(scope), text }
}

type Headline = Pick<Summary, 'title' | 'text'>

const ALL_IS_WELL = 'All is well.'

/** The title has no number, because an overview examines only some of these scopes. */
function withHighMarks({ title, text }: Headline, count: number): Headline {
  if (count === 0) return { title, text }
  const seems = count === 1 ? 'a mark seems too high.' : 'several marks seem too high.'
  const remedy =
    'Rising tokens keep being refused. If a client has sent a wrong token, lower the mark with fencing-proxy reset, and set token.max.'
  return title === ALL_IS_WELL
    ? { title: capitalized(seems), text: remedy }
    : { title, text: `${text} Also, ${seems} ${remedy}` }
}

function withSettleWarning({ title, text }: Headline, overview: Overview): Headline {
  const { settleTooShort = [], now } = overview
  if (settleTooShort.length === 0) return { title, text }
  const writes = settleTooShort.slice(0, MAX_LINES).map(({ route = '', result = '', until }) => {
    const time = clockTime(Date.parse(until), Date.parse(now))
    return `At ${time}, a write to ${readable(route)} ${readable(result)}.`
  })
  const warning = `${writes.join(' ')} After a crash or a store outage, such a write can land after a newer owner's. Set settle above the longest write, including its time in the API's queue.`
  return title === ALL_IS_WELL
    ? { title: 'The settle time is too short.', text: warning }
    : { title, text: `${text} Also, the settle time is too short. ${warning}` }
}

function headline(
  { trouble, replicas, total, busy, recent, now }: Overview,
  stuck: number,
  lockedOut: number,
  slow: readonly Situation[],
): Headline {
  const isCut = busy.length >= MOST_BUSY
  const areStuck = isCut
    ? `${stuck} or more scopes are stuck.`
    : `${capitalized(counted(stuck, 'scope'))} ${stuck === 1 ? 'is' : 'are'} stuck.`
  const silent = replicas.flatMap(({ address, trouble }) =>
    trouble === undefined ? [] : [sentence(`${readable(address)}: ${readable(trouble, 200)}`)],
  )
  if (trouble !== undefined) {
    const texts = [sentence(readable(trouble, 400)), ...silent, ...(stuck === 0 ? [] : [areStuck])]
    return { title: 'Something is wrong with the fence.', text: texts.join(' ') }
  }
  const unreached = recent.find(({ result }) => result === 'unreachable')
  const unreachedFor = Date.parse(now) - Date.parse(unreached?.until ?? '')
  if (unreachedFor < SOON) {
    const text = `The last write failed ${duration(unreachedFor)} ago. If the API is down, start it. Then clients can try again.`
    return {
      title: 'The API could not be reached.',
      text: stuck > 0 ? `${text} ${areStuck}` : text,
    }
  }
  if (stuck > 0) {
    const rest = isCut ? 0 : total - stuck
    const others =
      rest === 1
        ? ['The other scope is not stuck.']
        : [`The other ${thousands(rest)} scopes are not stuck.`]
    return {
      title: areStuck,
      text: ['The fence holds.', ...(rest > 0 ? others : []), ...silent].join(' '),
    }
  }
  if (silent.length > 0) {
    const title = `${capitalized(counted(silent.length, 'replica'))} ${silent.length === 1 ? 'does' : 'do'} not respond.`
    return { title, text: [...silent, 'Writes in flight there are not shown.'].join(' ') }
  }
  const [longest] = slow
  if (longest !== undefined) {
    const writes =
      slow.length === 1 ? 'One write has' : `Writes in ${counted(slow.length, 'scope')} have`
    return {
      title: `${writes} no response yet.`,
      text: `The API has worked on ${slow.length === 1 ? 'it' : 'the oldest'} for ${duration(Math.max(...slow.map(openFor)))}. Nobody has to wait for that.`,
    }
  }
  if (lockedOut > 0) {
    return {
      title: `Nobody can write to ${counted(lockedOut, 'scope')}.`,
      text: 'An operator has locked out the last owner, which still uses its old token. There is no new owner yet.',
    }
  }
  if (recent.some(isLetThrough)) {
    return {
      title: 'Late writes are let through.',
      text: 'Their route only observes, so old owners can overwrite what newer ones have written.',
    }
  }
  const unmatched = recent.find(isUnmatched)
  // With `unmatchedWrites: pass`, the routes may be meant to cover only a part of the API.
  if (unmatched !== undefined && (unmatched.event === 'write_refused' || total === 0)) {
    const { event, method = '', path = '' } = unmatched
    const fate =
      event === 'write_refused' ? 'get 403, and do not reach the API' : 'reach the API unfenced'
    return {
      title: 'Writes match no route.',
      text: `They ${fate}. To fence ${readable(`${method} ${path}`)}, add a route such as ${readable(suggestRoute(path), 200)} to the configuration.`,
    }
  }
  if (total === 0 && recent.some(isMisfit)) {
    return {
      title: 'Writes do not fit their routes.',
      text: 'They get 400, and no scope has had an owner yet. fencing-proxy check PATH tells why.',
    }
  }
  const scopes =
    total === 0
      ? 'No scope has had an owner yet.'
      : total === 1
        ? 'One scope, and it is not stuck.'
        : `${thousands(total)} scopes, none is stuck.`
  return { title: ALL_IS_WELL, text: `The fence holds. ${scopes}` }
}

function sentence(text: string): string {
  return capitalized(/[.!?…]$/.test(text) ? text : `${text}.`)
}

function openFor({ view, now }: Situation): number {
  return now - Math.min(now, ...view.writes.map(({ since }) => Date.parse(since)))
}

function rank({ blocker }: Situation): number {
  return blocker?.is === 'lease' ? 1 : 0
}

/** The status of a busy scope, in a few words. */
function stateOf(situation: Situation): string {
  const { now, waiting, blocker, owner, late } = situation
  const [first] = waiting
  if (urgencyOf(situation) === 'high mark') return 'rising tokens are refused'
  if (urgencyOf(situation) === 'locked out') {
    return `${ownerName(situation, late.at(-1)?.owner.token ?? '')} still uses an old token`
  }
  if (first === undefined || blocker === undefined) {
    return `${ownerName(situation, owner.token)}, for ${duration(openFor(situation))}`
  }
  if (blocker.is === 'lease') {
    const holder = readable(blocker.lease.holder, 40)
    return blocker.isSilent
      ? `${holder} has been silent for ${duration(now - blocker.heardAt)}`
      : `${first.who}, when ${holder} is done`
  }
  const { unblockedBy } = blocker
  if (unblockedBy !== undefined && (blocker.is === 'settling' || unblockedBy - now <= SOON)) {
    return `${first.who}, in ${duration(unblockedBy - now)}`
  }
  return `${first.who} has waited for ${duration(now - first.since)}`
}

function late(recent: readonly RecentEntry[], passed: boolean, now: number): Line[] {
  return recent
    .filter((entry) => entry.event === 'stale_write' && isLetThrough(entry) === passed)
    .slice(0, MAX_LINES)
    .map((entry) => {
      const { scope = '', count, at } = entry
      const time = clockTime(Date.parse(at), now)
      const times = count === 1 ? `at ${time}` : `${thousands(count)} times since ${time}`
      return line(scope, `${andOthers(senderOf(entry), entry.senders)}, ${times}`)
    })
}

/** Whether these were late writes on a route that only observes. */
function isLetThrough({ event, result }: HistoryEntry): boolean {
  return event === 'stale_write' && result === OBSERVED
}

/** Writes that were refused for a reason other than a stale token. */
function errors(recent: readonly RecentEntry[]): Line[] {
  return recent
    .flatMap((entry) => {
      const error = describeClientError(entry)
      const { scope } = entry
      return error && scope !== undefined
        ? [line(scope, `${andOthers(error.who, entry.senders)}, ${error.how}`)]
        : []
    })
    .slice(0, MAX_LINES)
}

function newOwners(recent: readonly HistoryEntry[], now: number): Line[] {
  return recent
    .filter(({ event }) => event === 'takeover' || event === 'lease_granted')
    .slice(0, MAX_LINES)
    .map((entry) => {
      // There may have been several, and this is the newest.
      const { scope = '', until } = entry
      return line(scope, `${senderOf(entry)}, since ${clockTime(Date.parse(until), now)}`)
    })
}
