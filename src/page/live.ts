/** Polls the admin API. */
import type { Overview, Problem, ScopeView } from '../explain/views.ts'

const PAUSE_MS = 1_000
const TIMEOUT_MS = 10_000

export interface Responses {
  readonly overview: Overview
  /** The name of the scope that was read. */
  readonly name?: string
  /** The scope's view, or the error. */
  readonly scope?: ScopeView | Problem
}

/** An error response from the proxy. */
class ProblemError extends Error {
  readonly problem: Problem

  constructor(problem: Problem) {
    super(`${problem.title}. ${problem.detail}`)
    this.problem = problem
  }
}

/** @throws if the proxy cannot be reached, or refuses. */
export async function get<T>(path: string, signal: AbortSignal): Promise<T> {
  const response = await fetch(path, {
    signal: AbortSignal.any([signal, AbortSignal.timeout(TIMEOUT_MS)]),
    headers: { accept: 'application/json' },
  })
  const body: unknown = await response.json()
  if (!response.ok) throw new ProblemError(body as Problem)
  return body as T
}

/**
 * Polls until the page is closed, and pauses while it is hidden. `choose` selects the scope to
 * read. Returns a function that polls at once.
 */
export function follow(
  choose: (overview: Overview) => string | undefined,
  take: (responses: Responses) => void,
  fail: (why: string) => void,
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
      fail(error instanceof ProblemError ? error.message : '')
    }
    timer = setTimeout(readNow, PAUSE_MS)
  }

  document.addEventListener('visibilitychange', readNow)
  readNow()
  return readNow
}

async function readScope(name: string, signal: AbortSignal): Promise<ScopeView | Problem> {
  try {
    return await get<ScopeView>(`scopes/${encodeURIComponent(name)}`, signal)
  } catch (error) {
    // The rest of the page says what is wrong with the fence.
    if (error instanceof ProblemError) return error.problem
    throw error
  }
}
