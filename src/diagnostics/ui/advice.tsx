import { useState } from 'preact/hooks'
import type { Advice } from '../remedies/advice.ts'

export function AdviceList({ advice }: { advice: readonly Advice[] }) {
  return (
    <ol>
      {advice.map(({ what, why, command }, i) => (
        <li key={`${i} ${command}`}>
          <strong>{what}</strong> <span>{why}</span>
          {command !== undefined && <Command text={command} />}
        </li>
      ))}
    </ol>
  )
}

export function Command({ text }: { text: string }) {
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
