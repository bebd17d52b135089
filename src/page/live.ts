/** Polls the admin API. */
import type { Overview, Problem, ScopeList, ScopeView } from '../explain/views.ts'

const PAUSE_MS = 1_000
const TIMEOUT_MS = 10_000

export interface Responses {
  readonly overview: Overview
  /** The name of the scope that was read. */
  readonly name?: string
  /** The scope's view, or the error. */
  readonly scope?: ScopeView | Problem
}

/** An error response, from the proxy or from whatever has responded in its place. */
class ProblemError extends Error {
  readonly problem: Problem

  constructor(problem: Problem) {
    super(problem.detail)
    this.problem = problem
  }
}

/** @throws if the proxy cannot be reached, or refuses. */
export async function get<T>(path: string, signal: AbortSignal): Promise<T> {
  const response = await fetch(path, {
    signal: AbortSignal.any([signal, AbortSignal.timeout(TIMEOUT_MS)]),
    headers: { accept: 'application/json' },
  })
  const { ok, status, statusText, headers } = response
  const type = headers.get('content-type') ?? ''
  if (ok && type.includes('json')) return (await response.json()) as T
  if (!ok && type.includes('problem+json'))
    throw new ProblemError((await response.json()) as Problem)
  const detail = `The request got ${`${status} ${statusText}`.trim()}, and none of the proxy's data.`
  throw new ProblemError({ title: 'Unexpected response', status, detail })
}

/**
 * Polls until the page is closed, and pauses while it is hidden. `choose` selects the scope to
 * read. Returns a function that polls at once.
 */
export function follow(
  choose: (overview: Overview) => string | undefined,
  take: (responses: Responses) => void,
  fail: (why: Problem | 'silent') => void,
): () => void {
  let turn = new AbortController()
  let timer: ReturnType<typeof setTimeout> | undefined

  const readNow = () => {
    turn.abort()
    clearTimeout(timer)
    turn = new AbortController()
    if (!document.hidden) void read(turn.signal)
  }

  const read = async (signal: AbortSignal) => {
    try {
      const overview = await get<Overview>('overview', signal)
      const name = choose(overview)
      const responses =
        name === undefined ? { overview } : { overview, name, scope: await readScope(name, signal) }
      if (signal.aborted) return
      take(responses)
    } catch (error) {
      if (signal.aborted) return
      fail(error instanceof ProblemError ? error.problem : 'silent')
    }
    timer = setTimeout(readNow, PAUSE_MS)
  }

  document.addEventListener('visibilitychange', readNow)
  readNow()
  return readNow
}

const NO_MARK = {
  title: 'No such scope',
  status: 404,
  detail: 'No mark is recorded for this scope.',
}

const ONLY_IN_TERMINAL = {
  title: 'The scope cannot be opened',
  status: 400,
  detail: 'A browser cannot request a scope with this name. Use "fencing-proxy show".',
}

async function readScope(name: string, signal: AbortSignal): Promise<ScopeView | Problem> {
  // A browser resolves these segments of a path, even if they are percent-encoded.
  if (name === '.' || name === '..') {
    const { scopes } = await get<ScopeList>(`scopes?prefix=${name}&limit=1`, signal)
    return scopes[0]?.scope === name ? ONLY_IN_TERMINAL : NO_MARK
  }
  try {
    return await get<ScopeView>(`scopes/${encodeURIComponent(name)}`, signal)
  } catch (error) {
    // The rest of the page says what is wrong with the fence.
    if (error instanceof ProblemError) return error.problem
    throw error
  }
}
