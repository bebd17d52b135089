import type { HistoryEntry } from '../history/history.ts'
import {
  HOUR,
  MINUTE,
  zonedTime,
  duration,
  readable,
  strong,
  thousands,
  type Tone,
  type RichText,
} from '../words.ts'
import { describeClientError } from './client-errors.ts'
import {
  hasVerifiedToken,
  isOverlapped,
  wasLetThrough,
  withoutDoubles,
  wouldBeRefused,
} from './entries.ts'
import { senderOf, type LeaseEnd, type Owner } from './owners.ts'
import { ownerName, isUnowned, lateWriter, type Situation } from './situation.ts'
import { LONG, unansweredSince } from './urgency.ts'

export interface DiagnosisEvent {
  readonly at: number
  readonly tone?: Tone | undefined
  readonly words: RichText
  /** Method, path, client, request. */
  readonly detail?: string | undefined
}

const MAX_EVENTS = 100

/** What happened in a scope, the newest first. */
export function eventsOf(situation: Situation): DiagnosisEvent[] {
  const { view, now } = situation
  const history = mergeRepeats(withoutDoubles(view.history))
  return [
    ...waits(situation),
    ...openWrites(situation),
    ...takeovers(situation),
    ...history.flatMap((entry) => describeEntry(situation, entry) ?? []),
  ]
    .map((event) => ({ ...event, at: Math.min(now, event.at) }))
    .toSorted((a, b) => b.at - a.at)
    .slice(0, MAX_EVENTS)
}

/** Events that repeat within this time are merged. */
const MERGE_WITHIN_MS = 10 * MINUTE

/** Merges entries of the same kind and client that are close in time. Newest first. */
function mergeRepeats(history: readonly HistoryEntry[]): HistoryEntry[] {
  const all: HistoryEntry[] = []
  const places = new Map<string, number>()
  for (const entry of history) {
    const { event, token, holder, result, client, remote, by } = entry
    const key = JSON.stringify([event, token, holder, result, client, remote, by])
    const place = places.get(key) ?? -1
    const later = all[place]
    if (later === undefined || Date.parse(later.at) - Date.parse(entry.until) > MERGE_WITHIN_MS) {
      places.set(key, all.length)
      all.push(entry)
    } else all[place] = { ...later, at: entry.at, count: later.count + entry.count }
  }
  return all
}

/** Events for the clients that are still waiting. */
function waits(situation: Situation): DiagnosisEvent[] {
  const { view, waiting, blocker, owner } = situation
  const refused = view.history.filter(({ event }) => event === 'lease_refused')
  const wereRefused = new Set(refused.map(({ holder = '' }) => readable(holder, 40)))
  return waiting.slice(0, 3).flatMap(({ who, since, owns, queues }): DiagnosisEvent[] => {
    const name = strong(who)
    if (!owns) {
      // `describeEntry` covers clients that were refused earlier.
      return queues && !wereRefused.has(who)
        ? [{ at: since, tone: 'wait', words: [name, ' asks for the lease'] }]
        : []
    }
    if (blocker?.is === 'settling') return []
    const [oldest] = blocker?.is === 'writes' ? blocker.writes : []
    const before = oldest && ownerName(situation, oldest.token)
    const what = before === undefined ? 'older writes' : `the write of ${before}`
    const timeouts = owner.entries.filter(({ event }) => event === 'barrier_timeout')
    const tries = timeouts.reduce((sum, { count }) => sum + count, view.waits.length)
    const detail = detailOf(view.waits[0] ?? timeouts.at(-1), tries)
    const at = Math.max(since, owner.tookOver ?? since)
    return [{ at, tone: 'wait', words: [name, ` waits for ${what} to end`], detail }]
  })
}

function openWrites(situation: Situation): DiagnosisEvent[] {
  return situation.view.writes
    .map((write) => ({ write, at: unansweredSince(write) ?? situation.now }))
    .filter(({ at }) => situation.now - at > LONG)
    .map(({ write, at }) => ({
      at,
      tone: 'wait',
      words: [nameOf(situation, write.token), ' writes, and the API does not respond'],
      detail: detailOf(write),
    }))
}

function takeovers(situation: Situation): DiagnosisEvent[] {
  const { owners, owner, view, waiting, blocker } = situation
  const known = owners.filter(({ token }) => !isUnowned(situation, token)).filter(hasOwned)
  return known.flatMap((each, i): DiagnosisEvent[] => {
    const { token, tookOver, entries } = each
    if (tookOver === undefined) return []
    const before = known[i - 1]
    const first = entries.find(({ event }) => event === 'takeover' || event === 'lease_granted')
    const isFirst = before === undefined && first !== undefined && first.mark === undefined
    const ttlMs = view.lease?.token === token ? view.lease.ttlMs : 0
    const isSettling = each === owner && waiting[0]?.owns === true && blocker?.is === 'settling'
    const words = [
      nameOf(situation, token),
      ` ${isFirst ? 'is the first owner,' : 'takes over'} with ${readable(token)}`,
      ttlMs >= HOUR ? `, for ${duration(ttlMs)}` : '',
      isSettling ? ', and waits' : '',
      before?.ended === undefined
        ? ''
        : HAD_ENDED[before.ended.how](ownerName(situation, before.token)),
    ]
    // An operator may want to find the program that has the scope now.
    const detail = each === owner ? detailOf({ ...view.raisedBy, ...first }) : undefined
    return [{ at: tookOver, words, detail }]
  })
}

function hasOwned({ tookOver, entries }: Owner): boolean {
  return tookOver !== undefined || entries.some(({ event }) => event !== 'stale_write')
}

const HAD_ENDED: Readonly<Record<LeaseEnd, (name: string) => string>> = {
  expired: (name) => `; the lease of ${name} had expired`,
  released: (name) => `; ${name} had released it`,
  abandoned: () => '',
  manual: (name) => `; the lease of ${name} had been ended manually`,
}

/** Returns undefined if another event covers the entry, or if it is of no interest. */
function describeEntry(situation: Situation, entry: HistoryEntry): DiagnosisEvent | undefined {
  const { event, token, count, result = '' } = entry
  const who = token === undefined ? strong(senderOf(entry)) : nameOf(situation, token)
  const sender = strong(senderOf(entry))
  const shownToken = readable(token ?? '')
  const holder = readable(entry.holder ?? 'somebody', 40)
  const by = strong(readable(entry.by ?? 'somebody', 40))
  const at = Date.parse(entry.at)
  const last = { at: Date.parse(entry.until), detail: detailOf(entry) }
  const tried = { at, detail: detailOf(entry, count) }
  const times =
    count === 1 ? '' : `, ${thousands(count)} times since ${zonedTime(at, situation.now)}`
  const fate = wasLetThrough(entry) ? `is forwarded, but ${wouldBeRefused(entry)}` : 'is refused'
  const refused = (...words: RichText): DiagnosisEvent => ({ ...last, tone: 'refused', words })
  switch (event) {
    case 'write':
      if (isOverlapped(entry)) return refused(who, `${OVERLAPS}${times}`)
      if (!isLastSign(situation, entry)) return undefined
      return { ...last, words: [who, ' writes, and is not heard from again'] }
    case 'stale_write': {
      if (situation.highMark !== undefined) {
        return refused(sender, ` writes with ${shownToken}, below the mark, and ${fate}${times}`)
      }
      const writer = strong(lateWriter(situation, token ?? '', senderOf(entry)))
      return refused(writer, ` writes late and ${fate}${times}`, since(situation, entry))
    }
    case 'unissued_write':
    case 'write_refused':
    case 'write_passed':
      return refused(
        sender,
        ` writes ${describeClientError(entry)?.how ?? ''}, and ${fate}${times}`,
      )
    case 'outcome_unknown': {
      const what = UNKNOWN_OUTCOMES.get(result) ?? ' writes; the proxy aborts the request'
      return { ...last, tone: 'wait', words: [who, `${what}${times}`] }
    }
    case 'superseded':
      return { ...last, words: [who, `${OVERTAKEN}${times}`] }
    case 'barrier_timeout': {
      // `waits` covers the newest owner while it waits, except behind a settle.
      const isCovered = situation.waiting[0]?.owns === true && situation.blocker?.is !== 'settling'
      if (token === situation.view.mark && isCovered) return undefined
      const what = ` waits for older writes to end${result === 'left' ? ', and gives up' : ''}`
      return { ...tried, tone: 'wait', words: [hasVerifiedToken(entry) ? who : sender, what] }
    }
    case 'lease_refused':
      return { ...tried, tone: 'wait', words: [strong(holder), ' asks for the lease'] }
    case 'lease_abandoned':
      return {
        ...tried,
        words: [strong(holder), ' asks for the lease, but does not get it in time'],
      }
    case 'lease_expired':
      return isSoonFollowed(situation, entry)
        ? undefined
        : { at, words: ['The lease of ', who, ' expires'] }
    case 'lease_released':
      return isSoonFollowed(situation, entry)
        ? undefined
        : { at, words: [who, ' releases the lease'] }
    case 'released_by_hand':
      return { at, words: [by, ' ends the lease of ', strong(holder)] }
    case 'raised_by_hand':
      return { at, words: [by, ` raises the mark to ${shownToken}`] }
    case 'reset_by_hand':
      return {
        at,
        words: [by, ` lowers the mark from ${readable(entry.mark ?? '')} to ${shownToken}`],
      }
    case 'takeover':
    case 'lease_granted':
      // `takeovers` covers these.
      return undefined
    case 'left_out':
      return { at, words: ['Some entries are missing, because there were too many at a time'] }
    case 'started':
    case 'stopped':
    case 'reloaded':
    case 'settle_too_short':
      // These have no scope.
      return undefined
    default:
      event satisfies never
      return { ...last, words: [`${describeUnknownEvent(entry)}${times}`] }
  }
}

/** A later release may record events that this one does not know. */
function describeUnknownEvent({ event, token, holder, result }: HistoryEntry): string {
  const fields = Object.entries({ token, holder, result }).flatMap(([name, value]) =>
    value === undefined ? [] : [`${name} ${readable(value)}`],
  )
  return [`Event ${readable(event)}`, ...fields].join(', ')
}

const OVERLAPS = ' writes; the request is still open when a newer owner begins to write'

const OVERTAKEN = ' writes; a takeover aborts the request'

const UNKNOWN_OUTCOMES: ReadonlyMap<string, string> = new Map([
  ['reset', ' writes; the API closes the connection without a response'],
  ['timeout', ' writes; the API does not respond, and the proxy gives up'],
  ['left', ' disconnects during a write'],
  ['client-timeout', ' stalls during a write'],
  ['overtaken', `${OVERTAKEN}, which may have taken effect`],
])

/** Whether a silent holder was never heard from after these writes. */
function isLastSign({ blocker }: Situation, { token, until }: HistoryEntry): boolean {
  if (blocker?.is !== 'lease' || !blocker.isSilent) return false
  return token === blocker.lease.token && Date.parse(until) === blocker.heardAt
}

/** Describes the takeover that made a write stale. */
function since(situation: Situation, { mark, until }: HistoryEntry): string {
  const { owners, now } = situation
  if (mark === undefined) return '; the scope had no mark, and a prune had made the token stale'
  if (isUnowned(situation, mark)) return `; the mark had been set to ${readable(mark)}`
  const at = owners.find(({ token }) => token === mark)?.tookOver
  // After a prune or a manual change, a token is stale before the next owner comes.
  if (at !== undefined && at > Date.parse(until)) return ''
  return `; ${readable(mark)} had taken over${at === undefined ? '' : ` at ${zonedTime(at, now)}`}`
}

/** Whether another event already says how the lease ended. */
function isSoonFollowed({ owners }: Situation, { token, at }: HistoryEntry): boolean {
  const index = owners.findIndex((owner) => owner.token === token)
  const next = owners[index + 1]?.tookOver
  return (
    owners[index]?.ended?.how === 'manual' || (next !== undefined && next - Date.parse(at) < MINUTE)
  )
}

function nameOf(situation: Situation, token: string): RichText[number] {
  return strong(ownerName(situation, token))
}

type RequestInfo = Partial<
  Pick<HistoryEntry, 'method' | 'path' | 'remote' | 'requestId' | 'replica' | 'count'>
>

/** `PUT /jobs/17/result, from 10.1.4.28, request 7f3a90c2`. Of several requests, only one is known. */
function detailOf(request: RequestInfo | undefined, tries = 1): string | undefined {
  const { method, path, remote, requestId, replica, count = 1 } = request ?? {}
  const parts = [
    method && path && `${readable(method, 20)} ${readable(path, 100)}`,
    remote && `from ${readable(remote, 40)}`,
    tries > 1
      ? `tried ${thousands(tries)} times`
      : requestId && `request ${readable(requestId, 40)}`,
    replica && `at ${readable(replica, 40)}`,
  ].filter((part) => part !== undefined && part !== '')
  if (parts.length === 0) return undefined
  const isExample = Math.max(count, tries) > 1 && (path ?? remote ?? requestId) !== undefined
  return `${isExample ? 'e.g. ' : ''}${parts.join(', ')}`
}
