import type { ComponentChild } from 'preact'
import type { Dot, Lane, Sign, Span } from '../explain/scope/lanes.ts'
import type { Range } from './range.ts'

type Kind = Span['is'] | Dot['is'] | 'hope'

/** For the legend, the lanes' notes and screen readers. */
export const LABELS: Readonly<Record<Kind, string>> = {
  owns: 'owner',
  write: 'write',
  quiet: 'not heard from',
  over: 'no longer owner',
  refused: 'stale write refused',
  passed: 'stale write let through',
  overlapped: 'overlapped a newer write',
  unknown: 'outcome unknown',
  failed: 'server error',
  open: 'write in flight',
  settles: 'may still take effect',
  waits: 'waiting',
  hope: 'continues by then',
}

const SYMBOLS: Readonly<Record<Sign, string>> = {
  refused: 'M-3.7-3.7 3.7 3.7M3.7-3.7-3.7 3.7',
  passed: 'M-4.5 0h9M1-3.5 4.5 0 1 3.5',
  overlapped: 'M-4.5-2.5h6M-1.5 2.5h6',
  unknown: 'M-3-2.2a3 3 0 1 1 4.4 2.6Q0 1.2 0 2.4M0 5.4v.1',
  failed: 'M0-5v6.5M0 5v.1',
}

/** A dot that has a symbol. */
export function Badge({ is, x, y }: { is: Sign; x: number; y: number }) {
  return (
    <g class={is} transform={`translate(${x} ${y})`}>
      <circle r="10" />
      <path d={SYMBOLS[is]} />
    </g>
  )
}

function isSign(kind: Kind): kind is Sign {
  return kind in SYMBOLS
}

function pictureOf(kind: Kind): ComponentChild {
  if (isSign(kind)) return <Badge is={kind} x={14} y={7} />
  if (kind === 'hope')
    return [<path class="hope" d="M1 7h12" />, <circle class="hope" cx="18" cy="7" r="5" />]
  if (kind === 'write') return [pictureOf('owns'), <path class="write" d="M8 3v8M16 3v8" />]
  return <rect class={kind} x="1" y="1" width="22" height="12" rx="2" />
}

/** The legend. Lists only the symbols that the timeline shows. */
export function Key({ lanes, range }: { readonly lanes: readonly Lane[]; readonly range: Range }) {
  const occurs = new Set(lanes.flatMap((lane) => kindsIn(lane, range)))
  const kinds = (Object.keys(LABELS) as Kind[]).filter((kind) => occurs.has(kind))
  return (
    <ul class="key" aria-hidden="true">
      {kinds.map((kind) => (
        <li key={kind} class="owner">
          <svg width="24" height="14">
            {pictureOf(kind)}
          </svg>
          {LABELS[kind]}
        </li>
      ))}
    </ul>
  )
}

function kindsIn({ spans, ended, dots, unblockedBy }: Lane, { from, to }: Range): Kind[] {
  const periods = [...spans, ...ended]
  return [
    ...periods.filter((span) => span.to >= from && span.from <= to).map(({ is }) => is),
    ...dots.filter(({ at }) => at >= from && at <= to).map(({ is }) => is),
    ...(unblockedBy === undefined ? [] : ['hope' as const]),
  ]
}
