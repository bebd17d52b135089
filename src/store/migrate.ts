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

/** What became of the marks and leases of the old store. */
export interface Migrated {
  readonly marks: number
  /** Of these, how many scopes had a higher mark in the new store already. It stays. */
  readonly ahead: number
  /** Leases that the new store did not have. */
  readonly leases: number
  /** These leases were not carried over, because a running replica grants leases there. */
  readonly isTaken: boolean
  /** Leases there whose tokens no longer pass, because the new store had a sealing key of its own already. */
  readonly voided: number
}

/**
 * Copies marks, leases and the sealing key to another store, which may be in use. Marks only rise there,
 * and a lease or a key that is there stays. So it can be repeated, and after a failure it has to be.
 * Nobody else may use `from`. Rejects with a `StoreError`.
 *
 * Every token counts as spent afterwards, because a store does not list which of them are.
 *
 * @param settleMs how long writes may still take effect that a crash of the old proxy has left behind
 * @param tell gets a word now and then about how far it is
 */
export async function migrate(
  from: Store,
  to: Store,
  settleMs: number,
  tell: (words: string) => void,
): Promise<Migrated> {
  // What was left behind by a version that told nothing counts as if it had told this.
  const { sessions: leftBehind } = await new Session(from).begin(sessionInfoOf(settleMs))
  if (leftBehind.length > 0) {
    const waitMs = Math.max(settleMs, ...leftBehind.map(({ about }) => maxSilenceMsOf(about)))
    tell(`the old proxy did not stop cleanly, so its writes get ${formatDuration(waitMs)} to end`)
    await sleep(waitMs)
  }

  const session = new Session(to)
  const { sessions } = await session.begin(ABOUT)
  // An earlier try that was interrupted. It never had a write under way.
  await session.commit({ evicts: sessions.filter(({ about }) => about === ABOUT) })
  // Comes first, because a replica that starts meanwhile makes a key if there is none.
  const key = await from.sealingKey(randomBytes(KEY_BYTES))
  const isSameKey = key.equals(await repeat(() => to.sealingKey(key)))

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
    if (marks % 10_000 < rows.length) tell(`${marks} marks so far`)
  }

  const { leader } = await session.commit({ leaves: present, leads: { over: undefined } })
  const isTaken = leader !== session.name
  const { leases, sealed } = await carryLeases(from, to, ahead, async (keeps) => {
    if (!isTaken) await session.commit({ keeps })
  })
  await session.end()
  return { marks, ahead: ahead.size, leases, isTaken, voided: isSameKey || isTaken ? 0 : sealed }
}

/** Returns how many there were to carry, and how many have sealed tokens, also if they are there already. */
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

/** Who has spent the tokens that were carried over. */
const SPENT_BY = 'store migrate'

/** As a replica's session tells it. Replicas bury this one if it is silent for so long. */
function sessionInfoOf(silenceMs: number): string {
  return JSON.stringify({ silenceMs, address: SPENT_BY })
}

const ABOUT = sessionInfoOf(30_000)

/** For how long a session may be silent, by what it told about itself. */
export function maxSilenceMsOf(about: string): number {
  try {
    return Number((JSON.parse(about) as { silenceMs?: unknown }).silenceMs) || 0
  } catch {
    return 0
  }
}

/** All rows, in pages. Each page is read when the one before it is done with. */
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
  buried: 'another "store migrate" has begun there, or this one was held up; run it again',
  lost: 'the new store has lost commits that it had answered; look at its servers first',
  halted: 'the new store has lost marks, and takes nothing before "fencing-proxy store resume"',
}

/** How often something is tried. Replicated stores may need seconds to choose a new leader. */
const MAX_TRIES = 6

async function repeat<T>(ask: () => Promise<T>): Promise<T> {
  for (let tries = 1; ; tries++) {
    try {
      return await ask()
    } catch (error) {
      if (!(error instanceof StoreError) || error instanceof RefusedError) throw error
      if (tries === MAX_TRIES) throw error
      await sleep(1_000)
    }
  }
}

/** Numbers the commits of one session, and repeats those without an answer. So each must be repeatable. */
class Session {
  readonly #store: Store
  #name = ''
  #number = 0n
  #responded = 0n

  constructor(store: Store) {
    this.#store = store
  }

  get name(): string {
    return this.#name
  }

  begin(about: string): Promise<Committed> {
    return repeat(() => {
      // If an earlier try has taken effect after all, nobody goes on with that session.
      this.#name = randomUUID()
      return this.#commit({ opens: about })
    })
  }

  commit(changes: Partial<Commit>): Promise<Committed> {
    return repeat(() => this.#commit(changes))
  }

  async end(): Promise<void> {
    try {
      await this.#commit({ evicts: [{ session: this.#name, number: this.#number + 1n }] })
    } catch (error) {
      // Then others bury it.
      if (!(error instanceof StoreError)) throw error
    }
  }

  async #commit(changes: Partial<Commit>): Promise<Committed> {
    const number = ++this.#number
    const response = await this.#store.commit({ ...EMPTY, ...changes, session: this.#name, number, answered: this.#responded }) // prettier-ignore
    if (response.refused !== undefined) throw new RefusedError(REFUSALS[response.refused])
    this.#responded = number
    return response
  }
}

/** To try again would not help. */
class RefusedError extends StoreError {}
