import type { Overview, Problem, ScopeView } from '../explain/views.ts'
import { diagnosisOf } from '../explain/scope/diagnosis.ts'
import { scopeSettingsOf } from '../explain/scope/situation.ts'
import { withCause } from '../explain/scope/unmarked.ts'
import { describeScopeStatus } from '../explain/status/of-scope.ts'
import { command } from '../explain/words.ts'
import { AdviceList, Command, Earlier } from './advice.tsx'
import { History } from './history.tsx'
import { remainingSteps, type Steps } from './steps.ts'
import { Text } from './text.tsx'
import { Timeline } from './timeline.tsx'

interface ScopeProps {
  /** The scope's view, or the error. */
  readonly found: ScopeView | Problem
  readonly overview: Overview
  readonly now: number
  /** What the page prints under its headline. */
  readonly steps: Steps
  /** Whether the proxy has stopped responding. */
  readonly isOld: boolean
}

/** The diagnosis of one scope. */
export function Scope({ found, overview, now, steps, isOld }: ScopeProps) {
  if ('detail' in found)
    return (
      <p class="verdict">
        {found.status === 404 ? withCause(found.detail, overview) : found.detail}
      </p>
    )
  const settings = scopeSettingsOf(overview)
  const { mark, verdict, lanes, advice } = diagnosisOf(found, settings, now)
  const all = describeScopeStatus(found, advice, overview).advice
  const remaining = remainingSteps(found.scope, all, steps)
  const ownSteps = remaining.length > 0 && (
    <>
      <h3>What to do in this scope</h3>
      <AdviceList advice={remaining} />
    </>
  )
  return (
    <>
      <p class="say">{mark}</p>
      <p class="verdict">
        <Text words={verdict} />
      </p>
      <Timeline lanes={lanes} now={now} />
      <section class="todo">
        {isOld && ownSteps ? <Earlier>{ownSteps}</Earlier> : ownSteps}
        {!isOld && remaining.length < all.length && <p>See the steps at the top of the page.</p>}
        <div class="terminal">
          In a terminal <Command command={command('show', found.scope)} />
        </div>
      </section>
      <History entries={found.history} now={now} />
    </>
  )
}
