import { scaleTime } from 'd3-scale'
import { useLayoutEffect, useMemo, useRef, useState } from 'preact/hooks'
import type { Lane } from '../explain/scope/lanes.ts'
import { useGlide } from './glide.ts'
import { Key } from './key.tsx'
import { LaneRow, type Scale } from './lane.tsx'
import { layOut } from './range.ts'
import { day, dayAndTime, minute, second } from './time.ts'

interface TimelineProps {
  readonly lanes: readonly Lane[]
  readonly now: number
}

/** Ownership and writes over time, with a lane for each owner and each lease requester. */
export function Timeline({ lanes, now }: TimelineProps) {
  const [width, setWidth] = useState(0)
  const measured = useRef<HTMLElement>(null)
  useLayoutEffect(() => {
    if (measured.current === null) return
    const observer = new ResizeObserver(([entry]) => setWidth(entry?.contentRect.width ?? 0))
    observer.observe(measured.current)
    return () => observer.disconnect()
  }, [])
  return (
    <section class="timeline" aria-label="Timeline" ref={measured}>
      {width > 0 && <Plot lanes={lanes} now={now} width={width} />}
    </section>
  )
}

function Plot({ lanes, now, width }: TimelineProps & { readonly width: number }) {
  const layout = useMemo(() => layOut(lanes, now, width), [lanes, now, width])
  const { range, earlier, moreAsking } = layout
  const view = useGlide({ ...range, now }, width)
  const x = scaleTime([view.from, view.to], [0, width])
  const ticks = x.ticks(Math.max(2, Math.floor(width / 200)))
  const scale: Scale = { ...view, x, width }
  const latest = earlier.at(-1)

  return (
    <>
      {latest !== undefined && (
        <p class="left-out">
          {earlier.length === 1 ? 'Before: ' : `${earlier.length} earlier owners, most recently: `}
          <b>{latest.name}</b> {latest.token}
          {latest.tookOver !== undefined && `, from ${dayAndTime(latest.tookOver, now)}`}
        </p>
      )}
      <div class="plot">
        <svg class="grid" aria-hidden="true">
          <pattern id="hatch" width="6" height="6" patternUnits="userSpaceOnUse">
            <path class="hatch" d="M-1 1l2-2M0 6l6-6M5 7l2-2" />
          </pattern>
          {ticks.map((tick) => (
            <line key={tick.getTime()} x1={x(tick)} x2={x(tick)} y2="100%" />
          ))}
          {view.now <= view.to && <line class="now" x1={x(view.now)} x2={x(view.now)} y2="100%" />}
        </svg>
        <ol>
          {layout.lanes.map((lane, i) => (
            <LaneRow key={i} lane={lane} scale={scale} now={now} isFirst={i === 0} />
          ))}
        </ol>
        <Axis ticks={ticks} scale={scale} />
      </div>
      {moreAsking > 0 && (
        <p class="left-out">
          {moreAsking} more {moreAsking === 1 ? 'asks' : 'ask'} for it.
        </p>
      )}
      <Key lanes={layout.lanes} range={range} />
    </>
  )
}

/** Half the widths of a time label and of "now". */
const HALF_TIME_PX = 32
const HALF_NOW_PX = 16

function Axis({ ticks, scale }: { readonly ticks: readonly Date[]; readonly scale: Scale }) {
  const { x, now, to, width } = scale
  const time = ticks.some((tick) => tick.getSeconds() !== 0) ? second : minute
  // If the range ends in the past, the "now" label stays at the right edge.
  const nowX = Math.min(x(now), width - HALF_NOW_PX)
  const hasRoom = (at: number) =>
    at > HALF_TIME_PX &&
    at < width - HALF_TIME_PX &&
    Math.abs(at - nowX) > HALF_TIME_PX + HALF_NOW_PX + 6
  return (
    <div class="axis" aria-hidden="true">
      {ticks
        .filter((tick) => hasRoom(x(tick)))
        .map((tick) => (
          <span key={tick.getTime()} style={{ left: `${x(tick)}px` }}>
            {isMidnight(tick) ? day(tick) : time(tick)}
          </span>
        ))}
      <b style={{ left: `${nowX}px` }}>{now > to ? 'now ›' : 'now'}</b>
    </div>
  )
}

function isMidnight(time: Date): boolean {
  return time.getHours() + time.getMinutes() + time.getSeconds() === 0
}
