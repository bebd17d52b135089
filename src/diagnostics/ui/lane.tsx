import type { Lane } from '../diagnosis/diagnosis.ts'
import { clockTime } from '../words.ts'
import type { View } from './glide.ts'
import { Refused, Unknown } from './dots.tsx'

/** The height of a bar. Must match page.css. */
const BAR = 18
const MIDDLE = BAR / 2

/** How the timeline draws times. */
export interface Scale extends View {
  /** In pixels. */
  readonly width: number
  readonly x: (at: number | Date) => number
  /** Formats a time with the precision of the axis. */
  readonly time: (at: number | Date) => string
}

interface RowProps {
  readonly lane: Lane
  readonly scale: Scale
  readonly isFirst: boolean
}

export function LaneRow({ lane, scale, isFirst }: RowProps) {
  const { name, token, isOwner, note, tookOver } = lane
  const isCut = tookOver !== undefined && tookOver < scale.from
  const began = isCut ? `since ${clockTime(tookOver, scale.now)}` : ''
  return (
    <li class={isOwner ? 'owner' : undefined}>
      <div class="says">
        <p>
          <b>{name}</b>
          {token !== undefined && <span class="token"> {token}</span>}
          {isCut && !note?.text.includes(began) && <span class="since"> {began}</span>}
        </p>
        {note !== undefined && <p class={`note ${note.tone ?? ''}`}>{note.text}</p>}
        <p class="unseen">{describeLane(lane, scale.now)}</p>
      </div>
      {tookOver !== undefined && !isCut && !isFirst && (
        <Takeover at={tookOver} lane={lane} scale={scale} />
      )}
      <Bar lane={lane} scale={scale} />
    </li>
  )
}

/** The width of "took over 03:08:06". */
const LABEL_PX = 150

/** A line from the previous owner's lane, with the time if it fits left of the bar. */
function Takeover({ at, lane, scale }: { at: number; lane: Lane; scale: Scale }) {
  const x = scale.x(at)
  const hasRoom = x > LABEL_PX && lane.spans.every(({ from }) => from >= at)
  return (
    <>
      <i class="fence" style={{ left: `${x}px` }} />
      {hasRoom && (
        <span class="took" style={{ width: `${x - 8}px` }}>
          took over {scale.time(at)}
        </span>
      )}
    </>
  )
}

/** Minimum distances between dots. */
const WRITES_PX = 7
const SIGNS_PX = 22

function Bar({ lane: { spans, dots, unblockedBy }, scale }: { lane: Lane; scale: Scale }) {
  const { from, to, now, width, x } = scale
  const end = Math.min(now, to)
  const shown = dots.filter(({ at }) => at >= from && at <= end)
  const over = spans.find(({ is }) => is === 'over')
  const late = shown.find(({ is, at }) => is === 'refused' && over !== undefined && at > over.from)
  return (
    <svg class="bar" aria-hidden="true">
      {spans
        .filter((span) => span.to >= from && span.from <= end)
        .map((span) => (
          <Part key={span.is} span={span} scale={scale} />
        ))}
      {spans.some((span) => span.from < from && span.to > from) && <Cut x={3} />}
      {spans.some((span) => span.to > to && span.from < to) && <Cut x={width - 8} />}
      {over !== undefined && late !== undefined && (
        <path class="silent" d={`M${Math.max(0, x(over.from))} ${MIDDLE}H${x(late.at)}`} />
      )}
      {sparse(shown, 'write', x, WRITES_PX).map(({ at, count }) => {
        const half = 4 + Math.min(3, Math.log10(count) * 1.5)
        const kind = over !== undefined && at > over.from ? 'write unowned' : 'write'
        return <path key={at} class={kind} d={`M${x(at)} ${MIDDLE - half}v${2 * half}`} />
      })}
      {sparse(shown, 'refused', x, SIGNS_PX).map(({ at }) => (
        <Refused key={at} x={x(at)} y={MIDDLE} />
      ))}
      {sparse(shown, 'unknown', x, SIGNS_PX).map(({ at }) => (
        <Unknown key={at} x={x(at)} y={MIDDLE} />
      ))}
      {unblockedBy !== undefined && unblockedBy > now && now < to && (
        <>
          <path class="hope" d={`M${x(now)} ${MIDDLE}H${Math.min(width, x(unblockedBy))}`} />
          {unblockedBy <= to && <circle class="hope" cx={x(unblockedBy)} cy={MIDDLE} r="5" />}
        </>
      )}
    </svg>
  )
}

function Part({ span: { is, from, to }, scale }: { span: Lane['spans'][number]; scale: Scale }) {
  const { now, x } = scale
  // The last write before a silence is within the bar, not on its edge.
  const left = Math.max(0, x(from) + (is === 'quiet' ? 3 : 0))
  const right = Math.min(x(Math.min(to, now)) + (is === 'owns' ? 3 : 0), x(now), scale.width)
  // Outlines are drawn on both sides of an edge.
  const edge = is === 'quiet' || is === 'waits' ? 1 : 0
  return (
    <rect
      class={is}
      x={left + edge}
      y={edge}
      width={Math.max(2, right - left - 2 * edge)}
      height={BAR - 2 * edge}
      rx="2"
      {...(is === 'over' ? { fill: 'url(#hatch)' } : {})}
    />
  )
}

/** Shows that the bar continues beyond the timeline. */
function Cut({ x }: { x: number }) {
  return <path class="cut" d={`M${x}-1l5 5-5 5 5 5-5 5`} />
}

/** The dots of one kind, without those that would touch the one before. */
function sparse(
  dots: Lane['dots'],
  kind: Lane['dots'][number]['is'],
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
function describeLane({ tookOver, spans, dots, unblockedBy }: Lane, now: number): string {
  const time = (at: number) => clockTime(at, now)
  const since = (kind: Lane['spans'][number]['is']) => spans.find(({ is }) => is === kind)?.from
  const first = (kind: Lane['dots'][number]['is']) => dots.find(({ is }) => is === kind)?.at
  const facts: readonly (readonly [string, number | undefined])[] = [
    ['owner from', tookOver],
    ['not heard from since', since('quiet')],
    ['no longer owner since', since('over')],
    ['late writes refused from', first('refused')],
    ['a write with unknown outcome at', first('unknown')],
    ['a write in flight since', since('open')],
    ['waits since', since('waits')],
    ['continues no later than', unblockedBy],
  ]
  return facts.flatMap(([what, at]) => (at === undefined ? [] : `${what} ${time(at)}`)).join(', ')
}
