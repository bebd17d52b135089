import type { Txn } from './link.ts'
import type { TxnResponse } from './etcd_pb.ts'
import { splitMeasured, type Keys } from './records.ts'
import { bytes, endOf, found, get, getAll, put, range, remove, text, unchanged } from './txn.ts'

type Ask = (request: Txn) => Promise<TxnResponse>

const DAY_MS = 86_400_000
/** Not more than fit into one transaction. */
const PAGE = 100

/**
 * Deletes what nobody looks at any more: presences of sessions that have ended, and burials that are
 * 30 days old.
 */
export async function sweep(ask: Ask, keys: Keys): Promise<void> {
  const living = async (): Promise<ReadonlySet<string>> => {
    const { responses } = await ask({ success: [getAll(keys.sessions)] })
    return new Set(found(responses[0]).map(({ key }) => text(key).slice(keys.sessions.length)))
  }
  await sweepFolder(ask, keys.presences, async (rows) => {
    // Read after the presences. Each session that has one began before it, and no session begins twice.
    const sessions = await living()
    return rows.filter(([name]) => !sessions.has(splitMeasured(name).rest))
  })
  await sweepFolder(ask, keys.wanted, async (rows) => {
    const sessions = await living()
    return rows.filter(([name]) => !sessions.has(splitMeasured(name).name))
  })
  const monthAgo = Date.now() - 30 * DAY_MS
  await sweepFolder(ask, keys.evicted, (rows) => rows.filter(([, at]) => Number(at) < monthAgo))
}

type Row = readonly [name: string, value: string]

async function sweepFolder(
  ask: Ask,
  folder: string,
  choose: (rows: readonly Row[]) => readonly Row[] | Promise<readonly Row[]>,
): Promise<void> {
  for (let from = folder; ;) {
    const { responses } = await ask({
      success: [range(bytes(from), endOf(folder), { limit: BigInt(PAGE) })],
    })
    const rows = found(responses[0]).map(({ key, value }): Row => [
      text(key).slice(folder.length),
      text(value),
    ])
    const chosen = await choose(rows)
    if (chosen.length > 0) await ask({ success: chosen.map(([name]) => remove(folder + name)) })
    const last = rows.at(-1)
    if (last === undefined || rows.length < PAGE) return
    from = `${folder}${last[0]}\0`
  }
}

/**
 * Whether etcd still has what was changed more than a day ago. It keeps every change until it is told
 * to compact, and by default nobody tells it.
 *
 * One key holds the time at which it was written, which is at most once a day. If its older value can
 * still be read, so can everything since.
 */
export async function isHistoryKept(ask: Ask, keys: Keys): Promise<boolean> {
  const now = Date.now()
  const at = async (revision?: bigint) => {
    const { responses } = await ask({ success: [get(keys.dated, revision)] })
    const [row] = found(responses[0])
    return row && { revision: row.modRevision, isOld: now - Number(text(row.value)) >= DAY_MS }
  }
  const last = await at()
  if (last === undefined || last.isOld) {
    await ask({
      compare: [unchanged(keys.dated, last?.revision ?? 0n)],
      success: [put(keys.dated, String(now))],
    })
  }
  if (last === undefined) return false
  try {
    const old = last.isOld ? last : await at(last.revision - 1n)
    return old?.isOld === true && (await at(old.revision)) !== undefined
  } catch {
    // It has been compacted.
    return false
  }
}
