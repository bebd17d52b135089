import { useState } from 'preact/hooks'
import type { Overview, Problem, ScopeView } from '../views.ts'
import { diagnosisOf, type DiagnosisEvent, type RichText } from '../diagnosis/diagnosis.ts'
import { scopeSettingsOf } from '../diagnosis/situation.ts'
import { describeScopeStatus } from '../status/of-scope.ts'
import { command } from '../words.ts'
import { AdviceList, Command } from './advice.tsx'
import { day, second } from './time.ts'
import { Timeline } from './timeline.tsx'

const NEWEST = 12

interface ScopeProps {
  /** The scope's view, or the error. */
  readonly found: ScopeView | Problem
  readonly overview: Overview
  readonly now: number
}

/** The diagnosis of one scope. */
export function Scope({ found, overview, now }: ScopeProps) {
  if ('detail' in found) return <p class="verdict">{found.detail}</p>
  const { verdict, lanes, advice, events } = diagnosisOf(found, scopeSettingsOf(overview), now)
  return (
    <>
      <p class="verdict">
        <Text words={verdict} />
      </p>
      <Timeline lanes={lanes} now={now} />
      <section class="todo">
        <h3>What to do</h3>
        <AdviceList advice={describeScopeStatus(found, advice, overview).advice} />
        <div class="terminal">
          In a terminal <Command text={command('show', found.scope)} />
        </div>
      </section>
      <Events events={events} now={now} />
    </>
  )
}

function Events({ events, now }: { events: readonly DiagnosisEvent[]; now: number }) {
  const [all, setAll] = useState(false)
  const shown = all ? events : events.slice(0, NEWEST)
  if (events.length === 0) return null
  return (
    <section class="events">
      <h3>What happened</h3>
      <ol>
        {shown.map(({ at, tone, words, detail }, i) => (
          <li key={events.length - i} class={tone}>
            <time dateTime={new Date(at).toISOString()}>
              {day(at) !== day(now) && <span>{day(at)}</span>} {second(at)}
            </time>
            <div>
              <p>
                <Text words={words} />
              </p>
              {detail !== undefined && <p class="detail">{detail}</p>}
            </div>
          </li>
        ))}
      </ol>
      {shown.length < events.length && (
        <button type="button" onClick={() => setAll(true)}>
          Show {events.length - shown.length} older
        </button>
      )}
    </section>
  )
}

function Text({ words }: { words: RichText }) {
  return words.map((part) =>
    typeof part === 'string' ? (
      part
    ) : part.is === 'strong' ? (
      <b>{part.text}</b>
    ) : (
      <em class={part.is}>{part.text}</em>
    ),
  )
}
