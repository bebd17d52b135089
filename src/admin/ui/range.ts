/** Which part of the past a timeline shows, and what of it. */
import type { Lane } from '../diagnosis/diagnosis.ts'

export interface Range {
  readonly from: number
  readonly to: number
}

/** From this distance on, as a part of the timeline, two things are easy to tell apart. */
const APART = 0.12
/** What each event counts, compared with the next one. */
const FADING = 0.85
const SHORTEST_MS = 10_000
/** Lengths go up in steps, so that the timeline stands still while `now` moves on. */
const STEP = 1.15
/** What is seen of the time before the first event. */
const BEFORE_PX = 48
const MOST_WRITES = 60
const MOST_OWNERS = 6
const MOST_ASKING = 3

export interface Layout {
  readonly range: Range
  readonly lanes: readonly Lane[]
  /** Owners before the range, and those for whom there is no room. */
  readonly earlier: readonly Lane[]
  /** How many more ask for the scope. */
  readonly moreAsking: number
}

/** What a timeline of this width in pixels shows. */
export function layOut(lanes: readonly Lane[], now: number, width: number): Layout {
  const owners = lanes.filter(({ token }) => token !== undefined)
  const asking = lanes.filter(({ token }) => token === undefined)
  const firstAsking = asking.slice(0, MOST_ASKING)
  const near = lanes.filter(
    (lane) =>
      owners.indexOf(lane) >= owners.length - MOST_OWNERS ||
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

/** Nothing of it is left in the range, but that others own the scope. */
function isBefore({ spans, marks }: Lane, { from }: Range): boolean {
  return (
    marks.every(({ at }) => at < from) && spans.every(({ is, to }) => is === 'over' || to < from)
  )
}

/**
 * The range in which most of what matters can be told apart. So an owner from hours ago does not squeeze what
 * happened a minute ago, and five seconds that are long over do not shrink to a dot.
 */
function rangeOf(lanes: readonly Lane[], now: number, width: number): Range {
  const events = inOrder([...lanes.flatMap(eventsOf).filter((at) => at < now), now])
  const writes = inOrder(lanes.flatMap(({ marks }) => timesOf(marks, 'write'))).slice(-MOST_WRITES)
  const goesOn = lanes.some(({ spans, goesOnBy }) => goesOnBy !== undefined || spans.some(isOpen))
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
  const goesOnAt = Math.max(best.to, ...lanes.map(({ goesOnBy }) => goesOnBy ?? 0))
  // What lies far ahead must not squeeze what has happened.
  const to = goesOnAt - best.to > (best.to - from) / 2 ? best.to : goesOnAt
  const margin = BEFORE_PX / Math.max(width, 4 * BEFORE_PX)
  const needed = Math.max((to - from) / (1 - 1.5 * margin), SHORTEST_MS)
  const steps = Math.ceil(Math.log(needed / SHORTEST_MS) / Math.log(STEP))
  const length = SHORTEST_MS * STEP ** steps
  const begin = from - length * margin
  return { from: begin, to: begin + length }
}

/** What a timeline should tell apart. Of a series, its first and its last. */
function eventsOf({ tookOver, spans, marks }: Lane): number[] {
  const refused = timesOf(marks, 'refused')
  const unknown = timesOf(marks, 'unknown')
  return [
    ...(tookOver === undefined ? [] : [tookOver]),
    ...spans.filter(isOpen).map(({ from }) => from),
    ...[refused[0], refused.at(-1), unknown[0], unknown.at(-1)].filter((at) => at !== undefined),
  ]
}

function isOpen({ is }: Lane['spans'][number]): boolean {
  return is === 'open' || is === 'waits'
}

function timesOf(marks: Lane['marks'], kind: Lane['marks'][number]['is']): number[] {
  return inOrder(marks.filter(({ is }) => is === kind).map(({ at }) => at))
}

function inOrder(times: readonly number[]): number[] {
  return [...new Set(times)].sort((a, b) => a - b)
}

interface Gap extends Range {
  readonly weight: number
}

/** What lies between each time and the next. `weigh` gets the number of times after them. */
function gapsIn(times: readonly number[], weigh: (age: number) => number): Gap[] {
  return times
    .slice(1)
    .map((to, i) => ({ from: times[i] ?? to, to, weight: weigh(times.length - 2 - i) }))
}

/** How much can be told apart in a range: a gap counts whole if it is wide enough. */
function toldApart(gaps: readonly Gap[], from: number, to: number): number {
  const enough = Math.max(to - from, SHORTEST_MS) * APART
  return gaps
    .filter((gap) => gap.from >= from && gap.to <= to)
    .reduce((sum, gap) => sum + gap.weight * Math.min(1, (gap.to - gap.from) / enough), 0)
}
