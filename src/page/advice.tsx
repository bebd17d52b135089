import { createContext, type ComponentChildren } from 'preact'
import { useContext, useState } from 'preact/hooks'
import { commandLine, type Command as Suggested, type Place as Flags } from '../base/command.ts'
import type { Case, Procedure } from '../base/explanation.ts'
import type { Advice } from '../explain/remedies/advice.ts'
import { readable } from '../explain/words.ts'
import { linkTo, reopenIf } from './location.ts'
import { splitAction, type Steps } from './steps.ts'

/** The flags with which a command reaches this proxy, or its store. */
export const Place = createContext<Flags>({})

/** The remedies under the headline. */
export function Remedies({ steps: { first, general }, isOld }: { steps: Steps; isOld: boolean }) {
  if (first === undefined && general.length === 0) return null
  const remedies = (
    <>
      <h2>What to do{first && ` in ${readable(first.scope)}`}</h2>
      {first && <AdviceList advice={first.advice} />}
      {first && general.length > 0 && <h2>What else to do</h2>}
      {general.length > 0 && <AdviceList advice={general} />}
    </>
  )
  return <section class="todo remedies">{isOld ? <Earlier>{remedies}</Earlier> : remedies}</section>
}

/**
 * Hides steps while the proxy does not respond. The reader can still open them, because some
 * remedies begin by stopping the proxy.
 */
export function Earlier({ children }: { children: ComponentChildren }) {
  return (
    <details class="earlier">
      <summary>Earlier steps, which may no longer apply</summary>
      {children}
    </details>
  )
}

export function AdviceList({ advice }: { advice: readonly Advice[] }) {
  return (
    <ol>
      {advice.map(({ text, why, command, scope, ...procedure }, i) => (
        <li key={`${i} ${commandLine(command ?? '')}`}>
          {scope === undefined ? (
            <Step text={text} />
          ) : (
            <a href={linkTo(scope)} onClick={() => reopenIf(scope)}>
              <Step text={text} />
            </a>
          )}{' '}
          <span>{why}</span>
          {command !== undefined && scope === undefined && <Command command={command} />}
          <StepsAndCases {...procedure} />
        </li>
      ))}
    </ol>
  )
}

function StepsAndCases({ steps = [], cases = [] }: Procedure) {
  if (steps.length + cases.length === 0) return null
  return (
    <div class="procedure">
      {steps.length > 0 && <NumberedSteps steps={steps} first={1} />}
      {cases.map((each) => (
        <div key={each.condition} class="case">
          <p>
            <strong>{each.condition}:</strong>
          </p>
          <NumberedSteps steps={each.steps} first={steps.length + 1} />
        </div>
      ))}
    </div>
  )
}

function NumberedSteps({ steps, first }: { steps: Case['steps']; first: number }) {
  return (
    <ol start={first}>
      {steps.map(({ text, command }) => (
        <li key={text}>
          {text}
          {command !== undefined && <Command command={command} />}
        </li>
      ))}
    </ol>
  )
}

/** Shows the action in bold. The text around it states risks, so it is not dimmed as `why` is. */
function Step({ text }: { text: string }) {
  const { before, action, after } = splitAction(text)
  return (
    <>
      {before}
      <strong>{action}</strong>
      {after}
    </>
  )
}

export function Command({ command }: { command: Suggested | string }) {
  const text = commandLine(command, useContext(Place))
  const [copied, setCopied] = useState(false)
  const copy = async () => {
    try {
      await navigator.clipboard.writeText(text)
    } catch {
      // The browser denies access to the clipboard. The text can still be selected.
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
