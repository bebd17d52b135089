import { isTemporary } from '../../../client/acquire.ts'
import {
  FencingClient,
  LeaseError,
  LeaseHeldError,
  LeaseLostError,
} from '../../../client/client.ts'
import { headersOf, type ScopedToken } from '../../../client/headers.ts'
import { EXIT, RunError } from './exit.ts'
import type { RunSettings } from './settings.ts'
import { createFetch, reasonOf } from './transport.ts'

/** The tokens of a run. They never change: a lost lease is not acquired again. */
export interface Ownership {
  readonly leases: readonly ScopedToken[]
  readonly headers: Readonly<Record<string, string>>
  /** Aborted when a lease is lost. Reading it checks the clock. */
  readonly signal: AbortSignal
  release(): Promise<void>
}

/** Takes the leases, unless tokens were given. Rejects with a RunError, or the reason of `signal`. */
export async function own(
  settings: RunSettings,
  signal: AbortSignal,
  say: (message: string) => void,
): Promise<Ownership> {
  const { url, tokens, terms, client: options } = settings
  if (tokens !== undefined) {
    return {
      leases: tokens,
      headers: headersOf(tokens, { ...options, key: options.key, sendScope: true }),
      signal: new AbortController().signal,
      release: () => Promise.resolve(),
    }
  }
  // A lease is released only after the command has ended.
  const client = new FencingClient(url, {
    ...options,
    fetch: createFetch(settings),
    releaseOnExpiry: false,
  })
  let said = ''
  const onWait = (reason: LeaseError) => {
    const why =
      reason instanceof LeaseHeldError
        ? reason.detail.replace(/ for another \d+ s, .*/, '.')
        : describe(reason)
    const message = `waiting for ${reason.scope}. ${why}`
    if (message !== said) say(message)
    said = message
  }
  try {
    return await client.acquireLeases({ ...terms, signal, onWait })
  } catch (error) {
    if (!(error instanceof LeaseError)) throw error
    throw new RunError(exitCodeFor(error, settings), describe(error))
  }
}

/** The messages of an error and its causes. */
export function describe(error: Error): string {
  return error.cause instanceof Error
    ? `${error.message} ${describe(error.cause)}`
    : reasonOf(error)
}

function exitCodeFor(error: LeaseError, { conflictExitCode }: RunSettings): number {
  if (error instanceof LeaseHeldError) return conflictExitCode
  if (error instanceof LeaseLostError) return EXIT.lost
  return isTemporary(error) ? EXIT.unreachable : EXIT.usage
}
