/** Compares an SQLite store with its history, which outlives a deleted or replaced `fence.db`. */
import type { Log } from '../base/log.ts'
import { parseToken } from '../base/token.ts'
import { mayBePruned } from '../store/maintenance.ts'
import { StoreError, type Store } from '../store/store.ts'
import { HistoryError, type History, type HistoryEntry } from '../telemetry/history/history.ts'
import type { Recorder } from '../telemetry/records/recorder.ts'
import type { LostMarks } from '../telemetry/records/types.ts'

interface Dependencies {
  readonly store: Store
  readonly history: History
  readonly recorder: Pick<Recorder, 'lostMarks'>
  readonly log: Log
}

/** The token of such an entry was the mark at its time. */
const OF_MARKS = ['takeover', 'lease_granted', 'write', 'raised_by_hand', 'reset_by_hand'] as const

const ENTRIES = 1_000

/** How many of the most recently used scopes are compared. */
export const COMPARED_SCOPES = 200

/** `startedAt` is in ms since 1970. A store or history that fails is reported elsewhere. */
export async function checkMarks(dependencies: Dependencies, startedAt: number): Promise<void> {
  const { recorder, log } = dependencies
  const known = recorder.lostMarks
  try {
    // The entries from before a known loss would report it again at each start.
    const lost = await findLost(dependencies, known?.at ?? 0, startedAt)
    if (lost !== undefined) {
      recorder.lostMarks = lost
      log.warn(
        { event: 'store_warning', scope: lost.scope },
        'the history knows higher tokens than the store, and no reset or prune explains that: marks were lost, so stale tokens can pass again; restore the store, or raise the generation of the tokens',
      )
    } else if (known !== undefined && (await findLost(dependencies, 0, known.at)) === undefined) {
      recorder.lostMarks = undefined
    }
  } catch (error) {
    if (!(error instanceof StoreError || error instanceof HistoryError)) throw error
  }
}

async function findLost(
  { store, history }: Dependencies,
  since: number,
  before: number,
): Promise<LostMarks | undefined> {
  const entries = await history.find({ events: OF_MARKS, since, before, limit: ENTRIES })
  const tokens = [...newestTokens(entries)].slice(0, COMPARED_SCOPES)
  const rows = await Promise.all(tokens.map(([scope]) => store.read(scope)))
  // Read last, so that it covers every mark that was pruned meanwhile.
  const floors = await store.maintenance.status()
  const lost = tokens.filter(([, text], i) => {
    const [token, mark] = [parseToken(text), rows[i]?.mark]
    if (token === undefined) return false
    return mark === undefined ? !mayBePruned(token, floors) : mark < token
  })
  const [first] = lost
  return first && { at: before, scopes: lost.length, scope: first[0], token: first[1] }
}

/** Only the newest entry of a scope counts, so a reset explains all before it. */
function newestTokens(entries: readonly HistoryEntry[]): Map<string, string> {
  const tokens = new Map<string, string>()
  for (const { scope, token } of entries) {
    if (scope !== undefined && token !== undefined && !tokens.has(scope)) tokens.set(scope, token)
  }
  return tokens
}
