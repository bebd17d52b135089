/** The dots of the timeline that have a symbol. */

interface DotProps {
  readonly x: number
  readonly y: number
}

export function Refused({ x, y }: DotProps) {
  return (
    <g class="refused" transform={`translate(${x} ${y})`}>
      <circle r="10" />
      <path d="M-3.7-3.7 3.7 3.7M3.7-3.7-3.7 3.7" />
    </g>
  )
}

export function Unknown({ x, y }: DotProps) {
  return (
    <g class="unknown" transform={`translate(${x} ${y})`}>
      <circle r="10" />
      <path d="M-3-2.2a3 3 0 1 1 4.4 2.6Q0 1.2 0 2.4M0 5.4v.1" />
    </g>
  )
}
