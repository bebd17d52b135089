import type { Send } from './link.ts'
import { splitMeasured, type Keys } from './records.ts'
import {
  bytes,
  endOf,
  found,
  get,
  getAll,
  inGroups,
  put,
  range,
  remove,
  removeAll,
  rowsBelow,
  text,
  unchanged,
  type Op,
} from './txn.ts'

const DAY_MS = 86_400_000
/** etcd visits the rest of a range for each page, so pages are large. */
const PAGE = 5_000
/** Writes per request. Even with the longest scopes, this many stay below etcd's size limit. */
const WRITES = 500

/**
 * Deletes obsolete keys: the presences and notifications of ended sessions, and eviction records
 * that are older than 30 days. Presences are ordered by scope, so finding a session's presences
 * means reading them all. That happens only if an ended session is not yet swept.
 */
export async function sweep(send: Send, keys: Keys): Promise<void> {
  const { responses } = await send({ success: [getAll(keys.evicted), getAll(keys.swept)] })
  const evicted = new Map(rowsBelow(keys.evicted, responses[0]))
  const swept = new Set(rowsBelow(keys.swept, responses[1]).map(([session]) => session))
  const unswept = [...evicted.keys()].filter((session) => !swept.has(session))
  if (unswept.length > 0) {
    await sweepFolder(send, keys, keys.presences, (name) => splitMeasured(name).rest)
    await sweepFolder(send, keys, keys.wanted, (name) => splitMeasured(name).name)
    await write(
      send,
      unswept.map((session) => put(keys.swept + session, '')),
    )
  }
  const monthAgo = Date.now() - 30 * DAY_MS
  const old = [...swept, ...unswept].filter(
    (session) => Number(evicted.get(session) ?? 0) < monthAgo,
  )
  await write(
    send,
    old.flatMap((session) => [remove(keys.evicted + session), remove(keys.swept + session)]),
  )
}

/**
 * Deletes the keys of a session that has just ended. `scopes` must include every scope in which it
 * was present.
 */
export async function sweepOwn(
  send: Send,
  keys: Keys,
  session: string,
  scopes: Iterable<string>,
): Promise<void> {
  await write(send, [
    ...[...scopes].map((scope) => remove(keys.presencesIn(scope) + session)),
    removeAll(keys.wantedOf(session)),
    put(keys.swept + session, ''),
  ])
}

async function sweepFolder(
  send: Send,
  keys: Keys,
  folder: string,
  sessionOf: (name: string) => string,
): Promise<void> {
  for (let from = folder; ;) {
    // A key without a session is obsolete: a session opens before it has keys, and never reopens.
    const page = range(bytes(from), endOf(folder), { limit: BigInt(PAGE), keysOnly: true })
    const { responses } = await send({ success: [page, getAll(keys.sessions)] })
    const names = rowsBelow(folder, responses[0]).map(([name]) => name)
    const living = new Map(rowsBelow(keys.sessions, responses[1]))
    const obsolete = names.filter((name) => !living.has(sessionOf(name)))
    await write(
      send,
      obsolete.map((name) => remove(folder + name)),
    )
    if (names.length < PAGE) return
    from = `${folder}${names.at(-1) ?? ''}\0`
  }
}

async function write(send: Send, ops: readonly Op[]): Promise<void> {
  for (let i = 0; i < ops.length; i += WRITES)
    await send({ success: inGroups(ops.slice(i, i + WRITES)) })
}

/**
 * Whether etcd still has revisions that are older than a day. It keeps every revision until it is
 * compacted, and auto-compaction is off by default.
 *
 * The key `dated` holds the time of its last write, and is written at most once a day. If its old
 * value is still readable, so are all later revisions.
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
    // The revision has been compacted.
    return false
  }
}
