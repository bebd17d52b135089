/** The lists of scopes. */
import { useState } from 'preact/hooks'
import { groupScopes, mayOmitScopes, type Group } from '../explain/scope/summary.ts'
import type { Overview } from '../explain/views.ts'
import { readable } from '../explain/words.ts'
import { useFocusOnToggle } from './focus.ts'
import { linkTo, reopenIf } from './location.ts'

/** How many scopes a group shows until it is expanded. It also shows the open scope. */
const FIRST = 10

export function Groups({ overview, current }: { overview: Overview; current: string | undefined }) {
  const groups = groupScopes(overview)
  return (
    <nav aria-label="Scopes">
      {groups.length > 0 && <h2>Scopes</h2>}
      {groups.map((group) => (
        <List key={group.title} group={group} current={current} />
      ))}
      {groups.length > 0 && mayOmitScopes(overview) && (
        <p class="say">
          There may be more. Use the search, or list them with <b>fencing-proxy scopes</b> and{' '}
          <b>fencing-proxy history</b>.
        </p>
      )}
    </nav>
  )
}

function List({ group, current }: { group: Group; current: string | undefined }) {
  const { title, tone, scopes } = group
  const [isExpanded, setExpanded] = useState(false)
  const first = scopes.filter(({ scope }, i) => i < FIRST || scope === current)
  const more = scopes.length - first.length
  const firstNew = scopes.findIndex((line) => !first.includes(line)) + 1
  const section = useFocusOnToggle(
    isExpanded,
    isExpanded ? `li:nth-child(${firstNew}) a` : 'button',
  )
  return (
    <section ref={section}>
      <h3>{title}</h3>
      <ul>
        {(isExpanded ? scopes : first).map(({ scope, text }) => (
          <li key={scope}>
            <a
              href={linkTo(scope)}
              aria-current={scope === current || undefined}
              onClick={() => reopenIf(scope)}
            >
              <span class={`dot ${tone ?? ''}`} />
              <span class="name">{readable(scope)}</span>
              <span class="say">{text}</span>
            </a>
          </li>
        ))}
      </ul>
      {more > 0 && (
        <button type="button" aria-expanded={isExpanded} onClick={() => setExpanded(!isExpanded)}>
          {isExpanded ? 'Show fewer' : `and ${more} more`}
        </button>
      )}
    </section>
  )
}
