/**
 * The session of `store migrate` is a marker: it shows that the target store is incomplete. The
 * session opens before anything is copied, and ends when the copy is complete. No replica evicts
 * it: only the same migration or `store resume` does.
 *
 * `store resume` sets such a marker too, while it checks that no replica is running.
 */
import { createHash, type Hash } from 'node:crypto'
import type { Explanation } from '../../base/explanation.ts'
import { RESUME } from '../../model/no-store-advice.ts'
import type { Marker } from './metadata.ts'
import type { Store } from './store.ts'

/** A marker must never expire. JSON cannot represent Infinity, so its limit is 100 years. */
export const MARKER_SILENCE_MS = 100 * 365 * 86_400_000

/**
 * Replicas that were running before a migration began keep working until the migration's session
 * has been silent for this long.
 */
export const STALLED_MS = 30_000

const UNFINISHED =
  '"store resume" or a migration into this store has not finished, so marks may be missing'

export const UNFINISHED_MIGRATION: Explanation = {
  fact: UNFINISHED,
  oneLine: [
    `${UNFINISHED}. If that command is no longer running, repeat it. A migration needs the same file: `,
    { name: 'store migrate', rest: '--from FILE' },
    '. If that file is lost, run: ',
    RESUME,
  ],
}

export async function markerFor(source: Store, sourceKey: Buffer): Promise<Marker> {
  const marks = createHash('sha256')
  for await (const rows of source.maintenance.scan('')) {
    for (const { scope, mark } of rows) marks.update(`${JSON.stringify(scope)}${mark}`)
  }
  const shorten = (hash: Hash) => hash.digest('hex').slice(0, 16)
  return { marks: shorten(marks), migrates: shorten(createHash('sha256').update(sourceKey)) }
}
