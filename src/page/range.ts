/** Chooses the time range and the lanes of a timeline. */
import { maxBy } from '../base/lists.ts'
import { SIGNS, type Dot, type Lane, type Span } from '../explain/scope/lanes.ts'

export interface Range {
  readonly from: number
  readonly to: number
}

/** The distance at which two events are easy to tell apart, as a fraction of the width. */
const APART = 0.12
/** The weight of an event relative to the next newer one. */
const FADING = 0.85
const SHORTEST_MS = 10_000
/**
 * The range's length grows by this factor at a time, so that the timeline stands still while `now`
 * advances.
 */
const STEP = 1.15
/** The margin before the first event. */
const BEFORE_PX = 48
const MOST_WRITES = 60
const MOST_OWNERS = 6
const MOST_ASKING = 3

export interface Layout {
  readonly range: Range
  readonly lanes: readonly Lane[]
  /** Owners before the range, and those for whom there is no room. */
  readonly earlier: readonly Lane[]
  /** How many lease requesters there are beyond `MOST_ASKING`. */
  readonly moreAsking: number
}

/** What a timeline of this width in pixels shows. */
export function layOut(lanes: readonly Lane[], now: number, width: number): Layout {
  const owners = lanes.filter(({ token }) => token !== undefined)
  const asking = lanes.filter(({ token }) => token === undefined)
  const firstAsking = asking.slice(0, MOST_ASKING)
  const lastOwners = owners.slice(-MOST_OWNERS)
  const near = lanes.filter(
    (lane) =>
      lastOwners.includes(lane) ||
      firstAsking.includes(lane) ||
      lane.spans.some(({ is }) => is === 'open'),
  )
  const range = rangeOf(near, now, width)
  const shown = near.filter((lane) => !isBefore(lane, range))
  return {
    range,
    lanes: shown,
    earlier: owners.filter((lane) => !shown.includes(lane)),
    moreAsking: asking.length - firstAsking.length,
  }
}

/** Whether all of the lane's activity precedes the range. */
function isBefore({ spans, ended, dots }: Lane, { from }: Range): boolean {
  return (
    dots.every(({ at }) => at < from) &&
    [...spans, ...ended].every(({ is, to }) => is === 'over' || to < from)
  )
}

/**
 * Picks the range that best separates the important events. An owner from hours ago must not
 * compress the last minute, and a short incident long ago must not shrink to a dot.
 */
function rangeOf(lanes: readonly Lane[], now: number, width: number): Range {
  const events = inOrder([...lanes.flatMap(eventsOf).filter((at) => at < now), now])
  const writes = inOrder(lanes.flatMap(({ dots }) => timesOf(dots, 'write'))).slice(-MOST_WRITES)
  const goesOn = lanes.some(
    ({ spans, unblockedBy }) => unblockedBy !== undefined || spans.some(isOpen),
  )
  const gaps = [
    ...gapsIn(events, (age) => FADING ** age),
    // Writes matter only where little else has happened.
    ...gapsIn(writes, () => (events.length > 2 ? 1 / 40 : 1 / 8)),
  ]

  let best = { from: now, to: now, score: 0 }
  for (const to of goesOn ? [now] : events) {
    for (const from of inOrder([...events, ...writes])) {
      if (from >= to) break
      const score = toldApart(gaps, from, to)
      if (score > best.score) best = { from, to, score }
    }
  }

  const from = Math.min(best.from, best.to - SHORTEST_MS / 2)
  const unblockedAt = Math.max(best.to, ...lanes.map(({ unblockedBy }) => unblockedBy ?? 0))
  // A distant deadline must not compress the past.
  const to = unblockedAt - best.to > (best.to - from) / 2 ? best.to : unblockedAt
  const margin = BEFORE_PX / Math.max(width, 4 * BEFORE_PX)
  const needed = Math.max((to - from) / (1 - 1.5 * margin), SHORTEST_MS)
  const steps = Math.ceil(Math.log(needed / SHORTEST_MS) / Math.log(STEP))
  const length = SHORTEST_MS * STEP ** steps
  const begin = from - length * margin
  return { from: begin, to: begin + length }
}

/**
 * The times that a timeline should separate. Of each kind of sign, only the first and the last count.
 * Of the ended writes and waits, only the longest counts.
 */
function eventsOf({ tookOver, spans, ended, dots }: Lane): number[] {
  const signs = SIGNS.map((is) => timesOf(dots, is)).flatMap((times) => [times[0], times.at(-1)])
  const longest = maxBy(ended, ({ from, to }) => to - from)
  const open = spans.filter(isOpen).map(({ from }) => from)
  return [tookOver, ...open, longest?.from, longest?.to, ...signs].filter((at) => at !== undefined)
}

function isOpen({ is }: Span): boolean {
  return is === 'open' || is === 'waits'
}

function timesOf(dots: Lane['dots'], kind: Dot['is']): number[] {
  return inOrder(dots.filter(({ is }) => is === kind).map(({ at }) => at))
}

function inOrder(times: readonly number[]): number[] {
  return [...new Set(times)].sort((a, b) => a - b)
}

interface Gap extends Range {
  readonly weight: number
}

/** The gaps between consecutive times. `weigh` gets the number of later gaps. */
function gapsIn(times: readonly number[], weigh: (age: number) => number): Gap[] {
  return times
    .slice(1)
    .map((to, i) => ({ from: times[i] ?? to, to, weight: weigh(times.length - 2 - i) }))
}

/** Scores a range. A gap gets its full weight if it is wide enough. */
function toldApart(gaps: readonly Gap[], from: number, to: number): number {
  const enough = Math.max(to - from, SHORTEST_MS) * APART
  return gaps
    .filter((gap) => gap.from >= from && gap.to <= to)
    .reduce((sum, gap) => sum + gap.weight * Math.min(1, (gap.to - gap.from) / enough), 0)
}
