import { randomBytes, randomUUID } from 'node:crypto'
import { setTimeout as sleep } from 'node:timers/promises'
import { formatDuration } from '../base/duration.ts'
import {
  StoreError,
  type Commit,
  type Committed,
  type Store,
  type LeaseRow,
  type Refused,
} from './store.ts'

/** The result of a migration. */
export interface Migrated {
  readonly marks: number
  /** How many scopes already had a higher mark in the new store, which is kept. */
  readonly ahead: number
  /** Leases that the new store did not have. */
  readonly leases: number
  /** The leases were not copied, because a running replica is the leader of the new store. */
  readonly isTaken: boolean
  /** How many leases have invalid tokens, because the new store already had another sealing key. */
  readonly voided: number
}

/**
 * Copies marks, leases and the sealing key to another store, which may be in use. Its marks only rise, and its
 * leases and key are kept. So a migration is idempotent, and must be repeated after a failure. No other process
 * may use `from`. Rejects with a `StoreError`.
 *
 * Every token counts as spent afterwards, because a store cannot list the spent ones.
 *
 * @param settleMs how long writes may still take effect after a crash of the old proxy
 * @param report receives progress messages
 */
export async function migrate(
  from: Store,
  to: Store,
  settleMs: number,
  report: (message: string) => void,
): Promise<Migrated> {
  // Runs of versions that stored no session metadata inherit this metadata.
  const { sessions: leftBehind } = await new Session(from).begin(sessionInfoOf(settleMs))
  if (leftBehind.length > 0) {
    const waitMs = Math.max(settleMs, ...leftBehind.map(({ about }) => maxSilenceMsOf(about)))
    report(`the old proxy did not stop cleanly, so its writes get ${formatDuration(waitMs)} to end`)
    await sleep(waitMs)
  }

  const session = new Session(to)
  const { sessions } = await session.begin(ABOUT)
  // Evict the sessions of interrupted migrations. They never had writes in flight.
  await session.commit({ evicts: sessions.filter(({ about }) => about === ABOUT) })
  // Copy the key first, because a replica that starts meanwhile creates one if there is none.
  const key = await from.sealingKey(randomBytes(KEY_BYTES))
  const isSameKey = key.equals(await retry(() => to.sealingKey(key)))

  const ahead = new Set<string>()
  let marks = 0
  let present: string[] = []
  // Each commit raises one page, and leaves the scopes of the page before.
  const atOnce = Math.floor(to.maxRaises / 2)
  for await (const rows of pages((after) => from.list('', after, atOnce))) {
    const raises = rows.map(({ scope, mark, raisedBy }) => ({ scope, to: mark, oldest: undefined, rises: true, spentBy: SPENT_BY, by: raisedBy })) // prettier-ignore
    const { raised } = await session.commit({ leaves: present, raises })
    present = rows.map(({ scope }) => scope)
    for (const [i, { scope, mark }] of rows.entries()) {
      if (raised[i]?.mark !== mark) ahead.add(scope)
    }
    marks += rows.length
    if (marks % 10_000 < rows.length) report(`${marks} marks so far`)
  }

  const { leader } = await session.commit({ leaves: present, leads: { over: undefined } })
  const isTaken = leader !== session.name
  const { leases, sealed } = await carryLeases(from, to, ahead, async (keeps) => {
    if (!isTaken) await session.commit({ keeps })
  })
  await session.end()
  return { marks, ahead: ahead.size, leases, isTaken, voided: isSameKey || isTaken ? 0 : sealed }
}

/** Counts the leases to copy, and the sealed leases, including those that the target already has. */
async function carryLeases(
  from: Store,
  to: Store,
  ahead: ReadonlySet<string>,
  keep: (leases: LeaseRow[]) => Promise<void>,
): Promise<{ leases: number; sealed: number }> {
  const there = new Set<string>()
  for await (const rows of pages((after) => to.leases(after, PAGE))) {
    for (const { scope } of rows) there.add(scope)
  }
  let leases = 0
  let sealed = 0
  for await (const rows of pages((after) => from.leases(after, to.maxRaises))) {
    const current = rows.filter(({ scope }) => !ahead.has(scope))
    const keeps = current.filter(({ scope }) => !there.has(scope))
    if (keeps.length > 0) await keep(keeps)
    leases += keeps.length
    sealed += current.filter((lease) => lease.sealed).length
  }
  return { leases, sealed }
}

const PAGE = 1_000
const KEY_BYTES = 32

/** Recorded as the spender of the copied tokens. */
const SPENT_BY = 'store migrate'

/** Session metadata in the replicas' format. They evict the session after `silenceMs` without a commit. */
function sessionInfoOf(silenceMs: number): string {
  return JSON.stringify({ silenceMs, address: SPENT_BY })
}

const ABOUT = sessionInfoOf(30_000)

/** How long a session may be silent, according to its metadata. */
export function maxSilenceMsOf(about: string): number {
  try {
    return Number((JSON.parse(about) as { silenceMs?: unknown }).silenceMs) || 0
  } catch {
    return 0
  }
}

/** Yields all rows in pages. Reads each page only after the previous one was processed. */
async function* pages<Row extends { readonly scope: string }>(
  read: (after: string | undefined) => Promise<Row[]>,
): AsyncGenerator<Row[]> {
  let rows = await read(undefined)
  while (rows.length > 0) {
    yield rows
    rows = await read(rows.at(-1)?.scope)
  }
}

const EMPTY = { evicts: [], leaves: [], returns: [], raises: [], keeps: [], forgets: [] }

const REFUSALS: Readonly<Record<Refused['refused'], string>> = {
  buried: 'another "store migrate" has begun there, or this one stalled; run it again',
  lost: 'the new store has lost commits that it had acknowledged; check its servers first',
  halted:
    'the new store has lost marks, and refuses commits until you run "fencing-proxy store resume"',
}

/** A replicated store may need several seconds to elect a new leader. */
const MAX_TRIES = 6

async function retry<T>(attempt: () => Promise<T>): Promise<T> {
  for (let tries = 1; ; tries++) {
    try {
      return await attempt()
    } catch (error) {
      if (!(error instanceof StoreError) || error instanceof RefusedError) throw error
      if (tries === MAX_TRIES) throw error
      await sleep(1_000)
    }
  }
}

/** Numbers the commits of one session, and retries those that fail. Each commit must be idempotent. */
class Session {
  readonly #store: Store
  #name = ''
  #number = 0n
  #acknowledged = 0n

  constructor(store: Store) {
    this.#store = store
  }

  get name(): string {
    return this.#name
  }

  begin(about: string): Promise<Committed> {
    return retry(() => {
      // Use a new name, because a failed attempt may still have opened its session.
      this.#name = randomUUID()
      return this.#commit({ opens: about })
    })
  }

  commit(changes: Partial<Commit>): Promise<Committed> {
    return retry(() => this.#commit(changes))
  }

  async end(): Promise<void> {
    try {
      await this.#commit({ evicts: [{ session: this.#name, number: this.#number + 1n }] })
    } catch (error) {
      // The replicas will evict the session.
      if (!(error instanceof StoreError)) throw error
    }
  }

  async #commit(changes: Partial<Commit>): Promise<Committed> {
    const number = ++this.#number
    const response = await this.#store.commit({ ...EMPTY, ...changes, session: this.#name, number, acknowledged: this.#acknowledged }) // prettier-ignore
    if (response.refused !== undefined) throw new RefusedError(REFUSALS[response.refused])
    this.#acknowledged = number
    return response
  }
}

/** A refusal that a retry cannot fix. */
class RefusedError extends StoreError {}
