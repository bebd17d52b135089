/**
 * The web UI: the overall status, the scopes that need attention, and the diagnosis of one scope.
 */
import { render } from 'preact'
import { useEffect, useRef, useState } from 'preact/hooks'
import type { Overview, Problem } from '../explain/views.ts'
import { groupScopes } from '../explain/scope/summary.ts'
import { describeStatus } from '../explain/status/status.ts'
import { readable, zoneAt } from '../explain/words.ts'
import { Place, Remedies } from './advice.tsx'
import { keepFocus } from './focus.ts'
import { Groups } from './groups.tsx'
import { follow, type Responses } from './live.ts'
import { linkTo, reopenIf, scopeInUrl } from './location.ts'
import { Scope } from './scope.tsx'
import { Search } from './search.tsx'
import { Sign } from './sign.tsx'
import { Deployment, Detail, Problems } from './status.tsx'
import { stepsOf } from './steps.ts'
import { second } from './time.ts'

/** The scope in the URL. If there is none, puts the most urgent one there, so that it stays open. */
function scopeToRead(overview: Overview): string | undefined {
  if (scopeInUrl() === undefined) {
    const first = groupScopes(overview)[0]?.scopes[0]
    if (first !== undefined) history.replaceState(null, '', linkTo(first.scope))
  }
  return scopeInUrl()
}

/** The height that the verdict and a short timeline need. */
const SCOPE_PX = 320

/** Scrolls only if it must, because that moves the headline out of view. */
function bringIntoView(heading: HTMLElement): void {
  const { top } = heading.getBoundingClientRect()
  if (top < 0 || top > innerHeight - SCOPE_PX) heading.scrollIntoView()
}

function choose(scope: string): void {
  reopenIf(scope)
  location.hash = linkTo(scope)
}

function Page() {
  const [responses, setResponses] = useState<Responses>()
  /** Why the page has no current data. */
  const [lost, setLost] = useState<Problem | 'silent'>()
  /** A new object each time that the reader asks for a scope, even for the same one. */
  const [chosen, setChosen] = useState({ scope: scopeInUrl() })
  const heading = useRef<HTMLHeadingElement>(null)

  useEffect(() => {
    const take = (latest: Responses) => {
      setResponses(latest)
      setLost(undefined)
    }
    const readNow = follow(scopeToRead, take, setLost)
    addEventListener('hashchange', () => {
      setChosen({ scope: scopeInUrl() })
      readNow()
    })
  }, [])

  // Moves the focus as an in-page link would, for screen readers and the Tab key.
  const isOpen = useRef(false)
  useEffect(() => {
    if (isOpen.current) heading.current?.focus({ preventScroll: true })
    isOpen.current = true
  }, [chosen])

  const name = chosen.scope ?? responses?.name
  const isLoaded = name === responses?.name
  // The page has its full height only once the scope is there.
  useEffect(() => {
    if (chosen.scope !== undefined && heading.current !== null) bringIntoView(heading.current)
  }, [chosen, isLoaded])

  const status = responses && describeStatus(responses.overview, true)
  const now = responses && Date.parse(responses.overview.now)
  const headline = lost === undefined ? status?.headline : describeLoss(lost, now)
  const title = headline?.title
  useEffect(() => {
    const parts = [name && readable(name), title, 'fencing-proxy']
    document.title = parts.filter((part) => part !== undefined).join(' · ')
  }, [name, title])
  const state = lost === undefined ? status?.headline.severity : 'unknown'
  const isOld = lost !== undefined
  const launch = responses?.overview.launch
  const found = responses?.scope
  const view = found === undefined || 'detail' in found ? undefined : found
  const steps = responses && status && stepsOf(responses.overview, status.advice, view)
  const deployment = status && <Deployment status={status} />
  // The scopes come before the deployment once the reader has chosen one, or the headline has been
  // about scopes. They stay there, so that the open scope does not move when its finding ends.
  const areScopesFirst = useRef(false)
  areScopesFirst.current ||=
    chosen.scope !== undefined || 'scopes' in (responses?.overview.findings[0] ?? {})

  return (
    <Place.Provider value={{ proxy: launch?.proxyFlags, store: launch?.storeFlags }}>
      <header class="top">
        <p>
          <b>fencing-proxy</b>
          {responses && <span> in front of {readable(responses.overview.upstream)}</span>}
          {now !== undefined && <span>, times in {zoneAt(now)}</span>}
        </p>
        <Search responses={responses} choose={choose} />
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
              <p>{headline?.text}</p>
              {lost === undefined && <Detail text={status?.headline.detail} />}
            </div>
          </div>
          {lost === undefined && status && (
            <>
              <Problems status={status} />
              {status.basis !== '' && <p class="basis">{status.basis}</p>}
            </>
          )}
        </section>
        {steps && <Remedies steps={steps} isOld={isOld} />}
        {!areScopesFirst.current && deployment}
        {responses && <Groups overview={responses.overview} current={name} />}
        <article aria-labelledby="scope" hidden={name === undefined}>
          <h2 id="scope" ref={heading} tabIndex={-1}>
            {name !== undefined && readable(name, 200)}
          </h2>
          {!isLoaded && (
            <p class="say">{isOld ? `This scope cannot be loaded now. ${title}` : 'Loading…'}</p>
          )}
          {responses && found && steps && isLoaded && now !== undefined && (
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
        {areScopesFirst.current && deployment}
      </main>
    </Place.Provider>
  )
}

function describeLoss(lost: Problem | 'silent', since: number | undefined) {
  if (lost !== 'silent') return { title: `${lost.title}.`, text: lost.detail }
  return {
    title:
      since === undefined ? 'No response from the proxy.' : `No response since ${second(since)}.`,
    text: 'The proxy may have stopped, or the connection is lost. This page reconnects automatically.',
  }
}

// The browser would restore a position before the page has its content.
history.scrollRestoration = 'manual'
render(<Page />, document.body)
keepFocus()
