/**
 * Tells a delay from a failure of the store or the history. It reads the text, because that is all that a replica of
 * 0.3.0 sends. Pure.
 */

export type Delay =
  /** The proxy is stopping. */
  | 'stop'
  /** It has started, and the store has not responded yet. */
  | 'start'
  /** It has started while its predecessor still has the SQLite store. */
  | 'handover'
  /** A commit or a query is slow. */
  | 'slow'

/** A delay that lasts this long needs action. */
export const LASTING_MS = 10_000

export function delayIn(trouble: string): Delay | undefined {
  if (trouble.startsWith('the proxy is stopping')) return 'stop'
  if (trouble.startsWith('the proxy waits for the store')) {
    if (trouble.endsWith('the store has not responded yet')) return 'start'
    return trouble.includes('is in use by another process') ? 'handover' : undefined
  }
  if (trouble.startsWith('the history does not respond in time')) return 'slow'
  if (trouble.includes('works again: the store does not respond;')) return 'slow'
  const [, seconds] = /works again: the store has not responded for (\d+) s$/.exec(trouble) ?? []
  return Number(seconds) * 1_000 < LASTING_MS ? 'slow' : undefined
}
