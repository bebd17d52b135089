import { useEffect, useRef, useState } from 'preact/hooks'
import type { ScopeList } from '../explain/views.ts'
import { readable } from '../explain/words.ts'
import { get } from './live.ts'

const MOST = 8
const TYPING_MS = 150

/** Finds scopes by their names and their holders. */
export function Search({ choose }: { choose: (scope: string) => void }) {
  const [text, setText] = useState('')
  const [found, setFound] = useState<ScopeList>()
  const [at, setAt] = useState(0)
  const input = useRef<HTMLInputElement>(null)
  const scopes = found?.scopes ?? []

  useEffect(() => {
    const query = text.trim()
    if (query === '') {
      setFound(undefined)
      return
    }
    const left = new AbortController()
    const timer = setTimeout(() => {
      get<ScopeList>(`scopes?q=${encodeURIComponent(query)}&limit=${MOST}`, left.signal).then(
        (list) => {
          setFound(list)
          setAt(0)
        },
        // The rest of the page reports that the proxy is unreachable.
        () => undefined,
      )
    }, TYPING_MS)
    return () => {
      clearTimeout(timer)
      left.abort()
    }
  }, [text])

  useEffect(() => {
    const focus = (event: KeyboardEvent) => {
      if (event.key !== '/' || event.target instanceof HTMLInputElement) return
      event.preventDefault()
      input.current?.focus()
    }
    document.addEventListener('keydown', focus)
    return () => document.removeEventListener('keydown', focus)
  }, [])

  const take = (scope: string | undefined) => {
    if (scope === undefined) return
    setText('')
    setFound(undefined)
    choose(scope)
  }
  const onKey = (event: KeyboardEvent) => {
    const step = { ArrowDown: 1, ArrowUp: -1 }[event.key]
    if (event.key === 'Escape') setText('')
    if (step === undefined || scopes.length === 0) return
    event.preventDefault()
    setAt((at + step + scopes.length) % scopes.length)
  }

  return (
    <form
      role="search"
      onSubmit={(event) => {
        event.preventDefault()
        take(scopes[at]?.scope)
      }}
    >
      <input
        ref={input}
        type="text"
        enterkeyhint="search"
        role="combobox"
        aria-label="Find a scope or a holder"
        placeholder="Find a scope or a holder"
        aria-expanded={scopes.length > 0}
        aria-controls="found"
        aria-autocomplete="list"
        aria-activedescendant={scopes.length > 0 ? `found-${at}` : undefined}
        autocomplete="off"
        autocapitalize="none"
        spellcheck={false}
        value={text}
        onInput={(event) => setText(event.currentTarget.value)}
        onKeyDown={onKey}
        onBlur={() => setFound(undefined)}
      />
      <ul id="found" role="listbox" aria-label="Scopes" hidden={scopes.length === 0}>
        {scopes.map(({ scope, holder }, i) => (
          <li
            key={scope}
            id={`found-${i}`}
            role="option"
            aria-selected={i === at}
            onPointerDown={(event) => event.preventDefault()}
            onClick={() => take(scope)}
          >
            <span class="name">{readable(scope)}</span>
            {holder !== undefined && <span class="say">held by {readable(holder)}</span>}
          </li>
        ))}
      </ul>
      <p class="none" role="status">
        {found !== undefined && scopes.length === 0 && 'No scope or holder matches.'}
      </p>
    </form>
  )
}
