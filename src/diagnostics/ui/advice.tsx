import { createContext } from 'preact'
import { useContext, useState } from 'preact/hooks'
import { withPlace } from '../place.ts'
import type { Advice } from '../remedies/advice.ts'

/** The flags with which a command reaches this proxy. */
export const Place = createContext<readonly string[]>([])

export function AdviceList({ advice }: { advice: readonly Advice[] }) {
  return (
    <ol>
      {advice.map(({ what, why, command }, i) => (
        <li key={`${i} ${command}`}>
          <strong>{what}</strong> <span>{why}</span>
          {command !== undefined && <Command command={command} />}
        </li>
      ))}
    </ol>
  )
}

export function Command({ command }: { command: string }) {
  const text = withPlace(command, useContext(Place))
  const [copied, setCopied] = useState(false)
  const copy = async () => {
    try {
      await navigator.clipboard.writeText(text)
    } catch {
      // The browser does not allow it. The text can still be selected.
      return
    }
    setCopied(true)
    setTimeout(() => setCopied(false), 2_000)
  }
  const label = copied ? 'Copied' : 'Copy'
  return (
    <div class="command">
      <code tabIndex={0}>{text}</code>
      <button type="button" onClick={() => void copy()} aria-label={`${label} ${text}`}>
        {label}
      </button>
    </div>
  )
}
