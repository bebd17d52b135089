/**
 * The events that the timeline shows. Each process reports its events as they happen.
 */
export type WorkerName = 'A' | 'B'

export type DemoEvent =
  | { readonly kind: 'leased'; readonly worker: WorkerName; readonly token: string }
  | { readonly kind: 'paused' | 'resumed'; readonly worker: WorkerName }
  | { readonly kind: 'expired'; readonly token: string }
  | { readonly kind: 'sent'; readonly worker: WorkerName; readonly token: string }
  | {
      readonly kind: 'response'
      readonly worker: WorkerName
      readonly token: string
      readonly status: number
      /** The sidecar's `Fencing-Result`. */
      readonly result?: string | undefined
    }
  /** The naive proxy has checked a write and forwards it. */
  | { readonly kind: 'checked'; readonly token: string }
  /** The sidecar's mark, as its admin port shows it. */
  | { readonly kind: 'marked'; readonly mark: string }
  | { readonly kind: 'takeover'; readonly from: string; readonly to: string }
  /** The sidecar holds a newer write back, because an older one is in flight. */
  | { readonly kind: 'waiting' }
  | { readonly kind: 'received'; readonly result: string; readonly slow: boolean }
  | { readonly kind: 'stored'; readonly result: string }

export type TimedEvent = DemoEvent & { readonly at: number }

/** Milliseconds on the machine's monotonic clock, which is the same in every process. */
export function now(): number {
  return Number(process.hrtime.bigint()) / 1e6
}

/** Converts a date of the sidecar, which is in wall-clock time, to the monotonic clock. */
export function fromWallClock(date: unknown): number {
  return now() - (Date.now() - Date.parse(String(date)))
}
