import { useEffect, useRef, useState } from 'preact/hooks'
import type { ScopeList, ScopeRow } from '../explain/views.ts'
import { readable } from '../explain/words.ts'
import { get, type Responses } from './live.ts'
import { findMatches, queryOf } from './matches.ts'

const MOST_SHOWN = 8
const MOST_RANKED = 100
const TYPING_MS = 150

/** The scopes with a mark that match a query. */
interface Stored {
  readonly query: string
  /** Counts the repetitions that the reader has asked for. */
  readonly attempt: number
  readonly rows: readonly ScopeRow[]
  /** See `ScopeList.meant`. */
  readonly meant?: string | undefined
  /** Says that rows may be missing. */
  readonly caveat?: string | undefined
}

async function searchStore(
  query: string,
  signal: AbortSignal,
): Promise<Omit<Stored, 'query' | 'attempt'>> {
  const list = (filter: Record<string, string>, limit: number) =>
    get<ScopeList>(`scopes?${new URLSearchParams(filter).toString()}&limit=${limit}`, signal)
  try {
    // The store lists by name, so the exact name may come after the rows that contain it.
    const [exact, { scopes, next, trouble, meant }] = await Promise.all([
      list({ prefix: query }, 1),
      list({ q: query }, MOST_RANKED),
    ])
    const ofPath = meant && meant !== query ? (await list({ prefix: meant }, 1)).scopes : []
    const found = { rows: [...exact.scopes, ...scopes, ...ofPath], meant }
    if (trouble !== undefined) return { ...found, caveat: `Scopes may be missing: ${trouble}.` }
    return next === null
      ? found
      : { ...found, caveat: 'More scopes may match. Type the whole name.' }
  } catch {
    return {
      rows: [],
      caveat: 'The search has failed, so scopes may be missing. Enter repeats it.',
    }
  }
}

/** The last response, which is for an earlier query while the next one is pending. */
function useStored(query: string, attempt: number): Stored | undefined {
  const [stored, setStored] = useState<Stored>()
  useEffect(() => {
    if (query === '') {
      setStored(undefined)
      return
    }
    const left = new AbortController()
    const timer = setTimeout(() => {
      void searchStore(query, left.signal).then((found) => {
        if (!left.signal.aborted) setStored({ query, attempt, ...found })
      })
    }, TYPING_MS)
    return () => {
      clearTimeout(timer)
      left.abort()
    }
  }, [query, attempt])
  return stored
}

function describeRest(count: number, { caveat }: Stored): string {
  if (caveat !== undefined) return caveat
  if (count === 0) return 'No scope or holder matches.'
  return count > MOST_SHOWN ? `And ${count - MOST_SHOWN} more. Type more of the name.` : ''
}

interface SearchProps {
  readonly responses: Responses | undefined
  readonly choose: (scope: string) => void
}

/** Finds scopes by their names, and by the names of their clients. */
export function Search({ responses, choose }: SearchProps) {
  const [text, setText] = useState('')
  const [hasFocus, setFocus] = useState(false)
  /** The scope that the arrow keys have selected. */
  const [selected, setSelected] = useState<string>()
  const [isSubmitted, setSubmitted] = useState(false)
  const input = useRef<HTMLInputElement>(null)
  const [attempt, setAttempt] = useState(0)
  const query = queryOf(text)
  const stored = useStored(query, attempt)
  const isPending = stored?.query !== query || stored.attempt !== attempt
  const matches = findMatches(
    hasFocus ? query : '',
    stored?.rows ?? [],
    responses,
    isPending ? undefined : stored.meant,
  )
  const scopes = matches.slice(0, MOST_SHOWN)
  const at = Math.max(
    0,
    scopes.findIndex(({ scope }) => scope === selected),
  )

  const type = (typed: string) => {
    setText(typed)
    setSelected(undefined)
    setSubmitted(false)
  }
  const take = (scope: string) => {
    type('')
    choose(scope)
  }

  // Enter waits for the response to what was typed, which may have a better match.
  useEffect(() => {
    if (!isSubmitted || (isPending && selected === undefined)) return
    setSubmitted(false)
    const match = scopes[at]
    if (match !== undefined) take(match.scope)
  })

  useEffect(() => {
    const focus = (event: KeyboardEvent) => {
      if (event.key !== '/' || event.target instanceof HTMLInputElement) return
      event.preventDefault()
      input.current?.focus()
    }
    document.addEventListener('keydown', focus)
    return () => document.removeEventListener('keydown', focus)
  }, [])

  const onKey = (event: KeyboardEvent) => {
    const step = { ArrowDown: 1, ArrowUp: -1 }[event.key]
    if (event.key === 'Escape') type('')
    if (step === undefined || scopes.length === 0) return
    event.preventDefault()
    setSelected(scopes.at((at + step) % scopes.length)?.scope)
  }
  const rest = isPending ? 'Searching…' : describeRest(matches.length, stored)

  return (
    <form
      role="search"
      onSubmit={(event) => {
        event.preventDefault()
        // The proxy may have come back, or the scope may exist by now.
        if (!isPending && (stored.rows.length === 0 || stored.caveat)) setAttempt(attempt + 1)
        setSubmitted(true)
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
        onInput={(event) => type(event.currentTarget.value)}
        onKeyDown={onKey}
        onFocus={() => setFocus(true)}
        onBlur={() => setFocus(false)}
      />
      <div class="results">
        <ul id="found" role="listbox" aria-label="Scopes" hidden={scopes.length === 0}>
          {scopes.map(({ scope, note }, i) => (
            <li
              key={scope}
              id={`found-${i}`}
              role="option"
              aria-selected={i === at}
              onPointerDown={(event) => event.preventDefault()}
              onClick={() => take(scope)}
            >
              <span class="name">{readable(scope)}</span>
              {note !== undefined && <span class="say">{note}</span>}
            </li>
          ))}
        </ul>
        <p role="status">{hasFocus && query !== '' && rest}</p>
      </div>
    </form>
  )
}
