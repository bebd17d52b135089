import type { Txn } from './link.ts'
import type { TxnResponse } from './etcd_pb.ts'
import { splitMeasured, type Keys } from './records.ts'
import { bytes, endOf, found, get, getAll, put, range, remove, text, unchanged } from './txn.ts'

type Send = (request: Txn) => Promise<TxnResponse>

const DAY_MS = 86_400_000
/** Small enough to delete in one transaction. */
const PAGE = 100

/**
 * Deletes obsolete keys: the presences and notifications of ended sessions, and eviction records that are older
 * than 30 days.
 */
export async function sweep(send: Send, keys: Keys): Promise<void> {
  const living = async (): Promise<ReadonlySet<string>> => {
    const { responses } = await send({ success: [getAll(keys.sessions)] })
    return new Set(found(responses[0]).map(({ key }) => text(key).slice(keys.sessions.length)))
  }
  await sweepFolder(send, keys.presences, async (rows) => {
    // Read the sessions after the presences. A session opens before its presences exist, and never reopens.
    const sessions = await living()
    return rows.filter(([name]) => !sessions.has(splitMeasured(name).rest))
  })
  await sweepFolder(send, keys.wanted, async (rows) => {
    const sessions = await living()
    return rows.filter(([name]) => !sessions.has(splitMeasured(name).name))
  })
  const monthAgo = Date.now() - 30 * DAY_MS
  await sweepFolder(send, keys.evicted, (rows) => rows.filter(([, at]) => Number(at) < monthAgo))
}

type Row = readonly [name: string, value: string]

async function sweepFolder(
  send: Send,
  folder: string,
  choose: (rows: readonly Row[]) => readonly Row[] | Promise<readonly Row[]>,
): Promise<void> {
  for (let from = folder; ;) {
    const { responses } = await send({
      success: [range(bytes(from), endOf(folder), { limit: BigInt(PAGE) })],
    })
    const rows = found(responses[0]).map(({ key, value }): Row => [
      text(key).slice(folder.length),
      text(value),
    ])
    const chosen = await choose(rows)
    if (chosen.length > 0) await send({ success: chosen.map(([name]) => remove(folder + name)) })
    const last = rows.at(-1)
    if (last === undefined || rows.length < PAGE) return
    from = `${folder}${last[0]}\0`
  }
}

/**
 * Whether etcd still has revisions that are older than a day. It keeps every revision until it is compacted,
 * and auto-compaction is off by default.
 *
 * One key holds the time of its last write, and is written at most once a day. If its old value is still
 * readable, so are all later revisions.
 */
export async function isHistoryKept(send: Send, keys: Keys): Promise<boolean> {
  const now = Date.now()
  const at = async (revision?: bigint) => {
    const { responses } = await send({ success: [get(keys.dated, revision)] })
    const [row] = found(responses[0])
    return row && { revision: row.modRevision, isOld: now - Number(text(row.value)) >= DAY_MS }
  }
  const last = await at()
  if (last === undefined || last.isOld) {
    await send({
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
