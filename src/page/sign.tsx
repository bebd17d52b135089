import type { Headline } from '../explain/status/headline.ts'

/** `unknown`: the proxy does not respond. */
export type State = Headline['severity'] | 'unknown'

/** Each state has a shape of its own, so that it can be recognized without colours. */
const SIGNS: Readonly<Record<State, { label: string; shape: string; symbol: string }>> = {
  note: {
    label: 'Healthy',
    shape: 'M12 1a11 11 0 1 0 0 22 11 11 0 0 0 0-22z',
    symbol: 'm7 12.5 3.5 3.5 6.5-7.5',
  },
  neutral: {
    label: 'Information',
    shape: 'M7 2h10a5 5 0 0 1 5 5v10a5 5 0 0 1-5 5H7a5 5 0 0 1-5-5V7a5 5 0 0 1 5-5z',
    symbol: 'M12 7v.1m0 4.4V17',
  },
  warning: { label: 'Warning', shape: 'M12 1.5 23.5 22H.5z', symbol: 'M12 9.5v5m0 3.8v.1' },
  action: {
    label: 'Needs action',
    shape: 'M7.5 1h9L23 7.5v9L16.5 23h-9L1 16.5v-9z',
    symbol: 'm8 8 8 8m0-8-8 8',
  },
  unknown: {
    label: 'Unknown',
    shape: 'M2 2h20v20H2z',
    symbol: 'M9 9a3 3 0 1 1 4.5 2.6c-1 .6-1.5 1-1.5 2.2m0 3.7v.1',
  },
}

export function Sign({ state }: { state: State }) {
  const { label, shape, symbol } = SIGNS[state]
  return (
    <svg class={`sign ${state}-sign`} viewBox="0 0 24 24" role="img" aria-label={label}>
      <path d={shape} />
      <path class="symbol" d={symbol} />
    </svg>
  )
}
