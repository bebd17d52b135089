import type { NewEvent } from '../history.ts'
import type { ClientName, Operation } from './settings.ts'

/** What a round records. `NewEvent` has the starts and stops of the proxies. */
export type RoutineEvent =
  | NewEvent
  | { readonly kind: 'operation'; readonly operation: Operation }
  /** A stopping proxy has begun to close its port between `since` and now. */
  | { readonly kind: 'closing'; readonly since: number }
  /** A proxy is ready after its restart. */
  | { readonly kind: 'ready' }
  /** Every proxy declares this further name. */
  | { readonly kind: 'declared'; readonly name: string }
  | { readonly kind: 'pruned'; readonly marks: number }
  /** The API has received the head of a request. */
  | { readonly kind: 'arrived'; readonly request: string }
  /** The API has sent the last byte of a download. */
  | { readonly kind: 'downloaded'; readonly request: string }
  | DoneJob
  | FailedJob
  /** What the worker of a failed job has said at its end. */
  | { readonly kind: 'exited'; readonly job: string; readonly why: string }

interface JobFacts {
  readonly job: string
  readonly client: ClientName
  readonly scope: string
  /** The proxy to which the worker connects. Undefined behind a gateway. */
  readonly which: number | undefined
  /** Whether the job asks for a lease without a wait. */
  readonly lacksWait: boolean
  readonly startedAt: number
}

export interface DoneJob extends JobFacts {
  readonly kind: 'done'
  /** When each of its writes has succeeded. */
  readonly wroteAt: readonly number[]
}

export interface FailedJob extends JobFacts {
  readonly kind: 'failed'
  readonly hasOwned: boolean
  /** False if the job uses an external token. */
  readonly hasLease: boolean
  /** Undefined if the job has failed before its first request, or after its last. */
  readonly request: SentRequest | undefined
  readonly why: string
}

export interface SentRequest {
  readonly path: string
  readonly sentAt: number
  /** Whether the worker reuses its connections. */
  readonly keepsAlive: boolean
  /** The path of the download straight after which the job has sent it, if any. */
  readonly afterDownload: string | undefined
}

export type Entry = RoutineEvent & { readonly at: number }

export type Append = (event: RoutineEvent) => void

/** One restart of a proxy. A moment that is yet to come is Infinity. */
export interface Restart {
  readonly which: number | undefined
  readonly signalledAt: number
  /** The proxy has begun to close its port between these two moments. */
  closing: { readonly since: number; readonly at: number }
  exitedAt: number
  readyAt: number
}

/** The restarts of a round never overlap. */
export function restartsOf(history: readonly Entry[]): Restart[] {
  const restarts: Restart[] = []
  for (const it of history) {
    if (it.kind === 'sidecar' && it.does === 'ends') {
      const closing = { since: Infinity, at: Infinity }
      restarts.push({
        which: it.which,
        signalledAt: it.at,
        closing,
        exitedAt: Infinity,
        readyAt: Infinity,
      })
    }
    const last = restarts.at(-1)
    if (last === undefined) continue
    if (it.kind === 'closing') last.closing = it
    if (it.kind === 'sidecar' && it.does === 'stopped cleanly') last.exitedAt = it.at
    if (it.kind === 'ready') last.readyAt = it.at
  }
  return restarts
}
