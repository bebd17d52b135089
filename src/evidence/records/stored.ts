/** Serializes and parses the records for `history.db`. */
import * as z from 'zod'
import { createRecentWrites } from './recent.ts'
import { createSchema } from './schema.ts'
import {
  STALE,
  WORKED,
  type RecentWrites,
  type Records,
  type RefusedRecord,
  type StoredRecords,
  type StoredRoute,
} from './types.ts'

/** Later versions may add fields. A change of meaning needs a new number. */
const VERSION = 1

export function formatRecords(records: Records): string {
  return JSON.stringify({ version: VERSION, ...records })
}

/** Undefined if the text is damaged, or has another version. */
export function parseRecords(text: string): Records | undefined {
  const schema = createSchema().extend({ version: z.literal(VERSION) })
  try {
    return complete(schema.parse(JSON.parse(text)))
  } catch {
    return undefined
  }
}

/** Derives the two fields that early releases did not store, and that have no default. */
function complete(stored: StoredRecords): Records {
  const routes = stored.routes.map((one) => ({ ...one, recent: one.recent ?? deriveRecent(one) }))
  const leases = {
    ...stored.leases,
    sendersSince: stored.leases.sendersSince ?? stored.leases.refusals?.since,
  }
  return { ...stored, routes, leases, refused: stored.refused ?? deriveRefused(stored) }
}

/** The last success, and the refusals and failures since then. */
function deriveRecent({ lastSuccessAt, refusals, failures }: StoredRoute): RecentWrites {
  const success = { reason: WORKED, count: 1, since: lastSuccessAt, until: lastSuccessAt }
  const counted = [lastSuccessAt > 0 ? success : undefined, refusals, failures]
    .filter((streak) => streak !== undefined)
    .map(({ reason, count, since, until }) => ({ result: reason, count, since, until }))
  return { ...createRecentWrites(), counted: counted.sort((a, b) => a.until - b.until) }
}

/**
 * A group has only the times of its first and last refusal, so the others are dated to the first.
 */
function deriveRefused({ routes, leases }: StoredRecords): RefusedRecord {
  const groups = routes
    .flatMap(({ rows, dropped = [] }) => [...rows, ...dropped])
    .filter(({ handling, reason }) => handling === 'refused' && !STALE.has(reason))
    .map((group) => ({ ...group, kind: 'writes' }))
  const streaks = leases.refusals === undefined ? [] : [{ ...leases.refusals, kind: 'leases' }]
  const periods = [...groups, ...streaks].flatMap(({ kind, count, since, until }) => [
    { until: since, writes: 0, leases: 0, [kind]: Math.max(0, count - 1) },
    { until, writes: 0, leases: 0, [kind]: 1 },
  ])
  return { periods, names: [] }
}
