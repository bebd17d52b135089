import type { ComponentChild } from 'preact'
import type { Lane } from '../diagnosis/diagnosis.ts'
import { Refused, Unknown } from './dots.tsx'
import type { Range } from './range.ts'

type Kind = Lane['spans'][number]['is'] | Lane['dots'][number]['is'] | 'hope'

const KEY: readonly (readonly [Kind, string, ComponentChild])[] = [
  [
    'owns',
    'owner, with its writes',
    <>
      <rect class="owns" width="24" height="14" rx="2" />
      <path class="write" d="M8 3v8M16 3v8" />
    </>,
  ],
  ['quiet', 'not heard from', <rect class="quiet" x="1" y="1" width="22" height="12" rx="2" />],
  ['over', 'no longer owner', <rect width="24" height="14" fill="url(#hatch)" />],
  ['refused', 'late write, refused', <Refused x={14} y={7} />],
  ['unknown', 'outcome unknown', <Unknown x={14} y={7} />],
  ['open', 'write in flight', <rect class="open" width="24" height="14" rx="2" />],
  ['waits', 'waits', <rect class="waits" x="1" y="1" width="22" height="12" rx="2" />],
  [
    'hope',
    'continues by then',
    <>
      <path class="hope" d="M1 7h12" />
      <circle class="hope" cx="18" cy="7" r="5" />
    </>,
  ],
]

/** The legend. Lists only the symbols that the timeline shows. */
export function Key({ lanes, range }: { readonly lanes: readonly Lane[]; readonly range: Range }) {
  const occurs = new Set(lanes.flatMap((lane) => kindsIn(lane, range)))
  return (
    <ul class="key" aria-hidden="true">
      {KEY.filter(([kind]) => occurs.has(kind)).map(([kind, text, picture]) => (
        <li key={kind} class="owner">
          <svg width="24" height="14">
            {picture}
          </svg>
          {text}
        </li>
      ))}
    </ul>
  )
}

function kindsIn({ spans, dots, unblockedBy }: Lane, { from, to }: Range): Kind[] {
  return [
    ...spans.filter((span) => span.to >= from && span.from <= to).map(({ is }) => is),
    ...dots.filter(({ at }) => at >= from && at <= to).map(({ is }) => is),
    ...(unblockedBy === undefined ? [] : ['hope' as const]),
  ]
}
