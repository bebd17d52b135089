import type { Overview, Problem, ScopeView } from '../views.ts'
import { diagnosisOf } from '../diagnosis/diagnosis.ts'
import { scopeSettingsOf } from '../diagnosis/situation.ts'
import { describeScopeStatus } from '../status/of-scope.ts'
import { command } from '../words.ts'
import { AdviceList, Command } from './advice.tsx'
import { History } from './history.tsx'
import { Text } from './text.tsx'
import { Timeline } from './timeline.tsx'

interface ScopeProps {
  /** The scope's view, or the error. */
  readonly found: ScopeView | Problem
  readonly overview: Overview
  readonly now: number
}

/** The diagnosis of one scope. */
export function Scope({ found, overview, now }: ScopeProps) {
  if ('detail' in found) return <p class="verdict">{found.detail}</p>
  const settings = scopeSettingsOf(overview)
  const { mark, verdict, lanes, advice } = diagnosisOf(found, settings, now, overview)
  return (
    <>
      <p class="say">{mark}</p>
      <p class="verdict">
        <Text words={verdict} />
      </p>
      <Timeline lanes={lanes} now={now} />
      <section class="todo">
        <h3>What to do</h3>
        <AdviceList advice={describeScopeStatus(found, advice, overview).advice} />
        <div class="terminal">
          In a terminal <Command command={command('show', found.scope)} />
        </div>
      </section>
      <History entries={found.history} now={now} />
    </>
  )
}
