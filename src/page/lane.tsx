import { groupBy } from '../base/lists.ts'
import { SIGNS, type Dot, type Lane, type Span } from '../explain/scope/lanes.ts'
import { duration } from '../explain/words.ts'
import type { View } from './glide.ts'
import { Badge, LABELS } from './key.tsx'
import { dayAndTime } from './time.ts'

/** The height of a bar. Must match page.css. */
const BAR = 18
const MIDDLE = BAR / 2

/** How the timeline draws times. */
export interface Scale extends View {
  /** In pixels. */
  readonly width: number
  readonly x: (at: number | Date) => number
}

interface RowProps {
  readonly lane: Lane
  readonly scale: Scale
  /** The current time, for texts. `scale.now` lags behind during an animation. */
  readonly now: number
  readonly isFirst: boolean
}

export function LaneRow({ lane, scale, now, isFirst }: RowProps) {
  const { name, token, isOwner, tookOver } = lane
  const { from, x } = scale
  return (
    <li class={isOwner ? 'owner' : undefined}>
      <div class="says">
        <p>
          <b>{name}</b>{' '}
          <span class="token">{token === undefined ? 'asks for the lease' : `token ${token}`}</span>{' '}
          {tookOver !== undefined && <span>took over {dayAndTime(tookOver, now)}</span>}
        </p>
        <Note lane={lane} now={now} />
        <p class="unseen">{describeLane(lane, now)}</p>
      </div>
      {tookOver !== undefined && tookOver >= from && !isFirst && (
        <i class="fence" style={{ left: `${x(tookOver)}px` }} />
      )}
      <Bar lane={lane} scale={scale} />
    </li>
  )
}

/** Describes the lane's last state. Its stale writes replace a state that delays nobody. */
function Note({ lane: { spans, stale }, now }: { lane: Lane; now: number }) {
  const last = spans.at(-1)
  const state = last && last.is !== 'owns' && `${LABELS[last.is]} for ${duration(now - last.from)}`
  if (last?.is === 'open' || last?.is === 'waits') return <p class="wait">{state}</p>
  if (stale !== undefined) return <p class="refused">{stale}</p>
  return state ? <p>{state}</p> : null
}

/** Minimum distances between dots. */
const WRITES_PX = 7
const SIGNS_PX = 22

function Bar({ lane: { spans, ended, dots, unblockedBy }, scale }: { lane: Lane; scale: Scale }) {
  const { from, to, now, width, x } = scale
  const end = Math.min(now, to)
  const shown = dots.filter(({ at }) => at >= from && at <= end)
  const periods = [...spans, ...ended]
  const over = spans.find(({ is }) => is === 'over')
  const late = shown.find(({ is, at }) => is === 'refused' && over !== undefined && at > over.from)
  return (
    <svg class="bar" aria-hidden="true">
      {periods
        .filter((span) => span.to >= from && span.from <= end)
        .map((span, i) => (
          <Part key={i} span={span} scale={scale} />
        ))}
      {periods.some((span) => span.from < from && span.to > from) && <Cut x={3} />}
      {periods.some((span) => span.to > to && span.from < to) && <Cut x={width - 8} />}
      {over !== undefined && late !== undefined && (
        <path class="silent" d={`M${Math.max(0, x(over.from))} ${MIDDLE}H${x(late.at)}`} />
      )}
      {sparse(shown, 'write', x, WRITES_PX).map(({ at, count }) => {
        const half = 4 + Math.min(3, Math.log10(count) * 1.5)
        const kind = over !== undefined && at > over.from ? 'write unowned' : 'write'
        return <path key={at} class={kind} d={`M${x(at)} ${MIDDLE - half}v${2 * half}`} />
      })}
      {SIGNS.map((is) =>
        sparse(shown, is, x, SIGNS_PX).map(({ at }) => (
          <Badge key={at} is={is} x={x(at)} y={MIDDLE} />
        )),
      )}
      {unblockedBy !== undefined && unblockedBy > now && now < to && (
        <>
          <path class="hope" d={`M${x(now)} ${MIDDLE}H${Math.min(width, x(unblockedBy))}`} />
          {unblockedBy <= to && <circle class="hope" cx={x(unblockedBy)} cy={MIDDLE} r="5" />}
        </>
      )}
    </svg>
  )
}

function Part({ span: { is, from, to }, scale }: { span: Span; scale: Scale }) {
  const { now, x } = scale
  // Extends an `owns` span into the following `quiet` span, so that the last write is drawn within
  // the bar, not on its edge.
  const left = Math.max(0, x(from) + (is === 'quiet' ? 3 : 0))
  const right = Math.min(x(Math.min(to, now)) + (is === 'owns' ? 3 : 0), x(now), scale.width)
  // Outlines are drawn on both sides of an edge.
  const edge = is === 'quiet' || is === 'waits' ? 1 : 0
  const width = Math.max(2, right - left - 2 * edge)
  return (
    <>
      {is === 'waits' && <rect class="blank" x={left} width={width + 2 * edge} height={BAR} />}
      <rect class={is} x={left + edge} y={edge} width={width} height={BAR - 2 * edge} rx="2" />
    </>
  )
}

/** Shows that the bar continues beyond the timeline. */
function Cut({ x }: { x: number }) {
  return <path class="cut" d={`M${x}-1l5 5-5 5 5 5-5 5`} />
}

/** The dots of one kind, without those that would touch the one before. */
function sparse(
  dots: Lane['dots'],
  kind: Dot['is'],
  x: (at: number) => number,
  gap: number,
): Lane['dots'] {
  let last = -Infinity
  return dots
    .filter(({ is }) => is === kind)
    .toSorted((a, b) => a.at - b.at)
    .filter(({ at }) => {
      if (x(at) - last < gap) return false
      last = x(at)
      return true
    })
}

/** Describes a lane for screen readers. */
function describeLane({ spans, ended, dots, unblockedBy }: Lane, now: number): string {
  const firstDots = groupBy(dots, ({ is }) => is).map(([first]) => first)
  return [
    ...spans.map(({ is, from }) => `${LABELS[is]} since ${dayAndTime(from, now)}`),
    ...ended.map(
      ({ is, from, to }) => `${LABELS[is]} from ${dayAndTime(from, now)} to ${dayAndTime(to, now)}`,
    ),
    ...firstDots.map(({ is, at }) => `${LABELS[is]}, first at ${dayAndTime(at, now)}`),
    ...(unblockedBy === undefined ? [] : [`continues by ${dayAndTime(unblockedBy, now)}`]),
  ].join('; ')
}
