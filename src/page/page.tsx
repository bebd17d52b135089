/**
 * The web UI: the overall status, the scopes that need attention, and the diagnosis of one scope.
 */
import { render } from 'preact'
import { useEffect, useRef, useState } from 'preact/hooks'
import type { Overview } from '../explain/views.ts'
import { groupScopes, type Group } from '../explain/scope/summary.ts'
import { describeStatus } from '../explain/status/status.ts'
import { readable, zoneAt } from '../explain/words.ts'
import { Place, Remedies } from './advice.tsx'
import { follow, type Responses } from './live.ts'
import { Scope } from './scope.tsx'
import { Search } from './search.tsx'
import { Sign } from './sign.tsx'
import { Deployment, Detail, Problems } from './status.tsx'
import { stepsOf } from './steps.ts'
import { second } from './time.ts'

/** The scope in the URL fragment, which makes scopes linkable. */
function chosenScope(): string | undefined {
  const name = location.hash.slice(1)
  if (name === '') return undefined
  try {
    return decodeURIComponent(name)
  } catch {
    return name
  }
}

function linkTo(scope: string): string {
  return `#${encodeURIComponent(scope.toWellFormed()).replaceAll('%2F', '/')}`
}

/** The default selection is the first scope. It stays selected while it is in the first group. */
function firstScope(groups: readonly Group[], before: string | undefined): string | undefined {
  const scopes = groups[0]?.scopes ?? []
  return scopes.some(({ scope }) => scope === before) ? before : scopes[0]?.scope
}

function Page() {
  const [responses, setResponses] = useState<Responses>()
  /** Why the proxy does not respond. */
  const [lost, setLost] = useState<string>()
  const [chosen, setChosen] = useState(chosenScope)
  const heading = useRef<HTMLHeadingElement>(null)

  useEffect(() => {
    let shown: string | undefined
    const choose = (overview: Overview) =>
      (shown = chosenScope() ?? firstScope(groupScopes(overview), shown))
    const take = (latest: Responses) => {
      setResponses(latest)
      setLost(undefined)
    }
    const readNow = follow(choose, take, setLost)
    addEventListener('hashchange', () => {
      setChosen(chosenScope())
      readNow()
    })
  }, [])

  // Moves the focus as an in-page link would, for screen readers and the Tab key.
  const isOpen = useRef(false)
  useEffect(() => {
    if (isOpen.current) heading.current?.focus()
    isOpen.current = true
  }, [chosen])

  const status = responses && describeStatus(responses.overview, true)
  const now = responses && Date.parse(responses.overview.now)
  const title = lost === undefined ? status?.headline.title : noResponse(now)
  useEffect(() => {
    document.title = title === undefined ? 'fencing-proxy' : `${title} fencing-proxy`
  }, [title])
  const state = lost === undefined ? status?.headline.severity : 'unknown'
  const isOld = lost !== undefined
  const name = chosen ?? responses?.name
  const found = responses?.scope
  const view = found === undefined || 'detail' in found ? undefined : found
  const steps = responses && status && stepsOf(responses.overview, status.advice, view)
  const deployment = status && <Deployment status={status} />
  // The scopes come before the deployment if the reader has chosen one, or if the headline is about
  // scopes.
  const isAboutScopes = chosen !== undefined || 'scopes' in (responses?.overview.findings[0] ?? {})

  return (
    <Place.Provider value={responses?.overview.launch?.storeFlags ?? []}>
      <header class="top">
        <p>
          <b>fencing-proxy</b>
          {responses && <span> in front of {readable(responses.overview.upstream)}</span>}
          {now !== undefined && <span>, times in {zoneAt(now)}</span>}
        </p>
        <Search choose={(scope) => (location.hash = linkTo(scope))} />
      </header>
      <main class={isOld ? 'old' : undefined}>
        <section class="state">
          <div class={`headline ${state ?? ''}`}>
            {state !== undefined && <Sign state={state} />}
            <div>
              {/* A screen reader would repeat a neutral title whenever the age in it changes. */}
              <div role="status" aria-live={state === 'neutral' ? 'off' : 'polite'}>
                <h1>{title}</h1>
              </div>
              <p>
                {lost === undefined
                  ? status?.headline.text
                  : lost ||
                    'The proxy may have stopped, or the connection is lost. This page reconnects automatically.'}
              </p>
              {lost === undefined && <Detail text={status?.headline.detail} />}
            </div>
          </div>
          {lost === undefined && status && (
            <>
              <Problems status={status} />
              <p class="basis">{status.basis}</p>
            </>
          )}
        </section>
        {steps && <Remedies steps={steps} isOld={isOld} />}
        {!isAboutScopes && deployment}
        {responses && <Groups groups={groupScopes(responses.overview)} current={name} />}
        <article aria-labelledby="scope" hidden={name === undefined}>
          <h2 id="scope" ref={heading} tabIndex={-1}>
            {name !== undefined && readable(name, 200)}
          </h2>
          {responses && found && steps && responses.name === name && now !== undefined && (
            <Scope
              key={name}
              found={found}
              overview={responses.overview}
              now={now}
              steps={steps}
              isOld={isOld}
            />
          )}
        </article>
        {isAboutScopes && deployment}
      </main>
    </Place.Provider>
  )
}

function noResponse(since: number | undefined): string {
  return since === undefined ? 'No response from the proxy.' : `No response since ${second(since)}.`
}

function Groups({ groups, current }: { groups: readonly Group[]; current: string | undefined }) {
  return (
    <nav aria-label="Scopes">
      {groups.length > 0 && <h2>Scopes</h2>}
      {groups.map(({ title, tone, scopes }) => (
        <section key={title}>
          <h3>{title}</h3>
          <ul>
            {scopes.map(({ scope, text }) => (
              <li key={scope}>
                <a href={linkTo(scope)} aria-current={scope === current || undefined}>
                  <span class={`dot ${tone ?? ''}`} />
                  <span class="name">{readable(scope)}</span>
                  <span class="say">{text}</span>
                </a>
              </li>
            ))}
          </ul>
        </section>
      ))}
    </nav>
  )
}

render(<Page />, document.body)
