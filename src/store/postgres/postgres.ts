import { randomUUID } from 'node:crypto'
import pg from 'pg'
import { joinToken, type Token } from '../../base/token.ts'
import {
  StoreError,
  type Commit,
  type Committed,
  type LeaseRow,
  type MarkRow,
  type Raise,
  type Refused,
  type SharedStore,
  type StoreEvents,
} from '../store.ts'
import { Connection } from './connection.ts'
import { MERGED } from './merge.ts'
import { ImportedSeals } from './seals.ts'
import type { PostgresSettings } from './settings.ts'
import { UpgradeGate } from './upgrade.ts'

/** Well below the session TTL. */
const COMMIT_MS = 1_000
const READ_MS = 5_000
/** How often the LISTEN connection is checked, because it can fail silently. */
const HEARTBEAT_MS = 2_000
/** How many test notifications are sent before a warning that none arrive. */
const NOTIFICATION_TRIES = 3

/** Returns at once. The store connects on demand, and creates the tables if they are missing. */
export function openPostgres(settings: PostgresSettings, events: StoreEvents): SharedStore {
  return new PostgresStore(settings, events)
}

/**
 * A store in a PostgreSQL database. A commit is one call of a stored function (schema.ts), so it takes one
 * round trip and works through connection poolers.
 */
class PostgresStore implements SharedStore {
  readonly maxRaises = 100
  readonly #events: StoreEvents
  /** The quoted schema name, which also names the notification channel. */
  readonly #schema: string
  readonly #name: string
  readonly #assumeDurable: boolean
  readonly #gate: UpgradeGate
  readonly #commits: Connection
  /** For reads and notifications. */
  readonly #reader: Connection
  readonly #imported: ImportedSeals
  readonly #listeners: (() => void)[] = []
  readonly #warned = new Set<string>()
  #heartbeat: NodeJS.Timeout | undefined
  /** The payload of the test notification. */
  readonly #probePayload = `test ${randomUUID()}`
  /** Our session. Its own notifications are ignored. */
  #session = ''
  #tries = 0
  #receivesNotifications = false

  constructor(settings: PostgresSettings, events: StoreEvents) {
    this.#events = events
    this.#schema = pg.escapeIdentifier(settings.schema)
    this.#name = settings.schema
    this.#assumeDurable = settings.assumeDurable ?? false
    this.#gate = new UpgradeGate(settings, (message) => this.#warn(message))
    this.#commits = new Connection(settings, this.#gate, (client) => this.#checkStandbys(client))
    this.#reader = new Connection(settings, this.#gate, (client) => this.#subscribe(client))
    this.#imported = new ImportedSeals(this.#reader, settings.schema)
  }

  connect(): Promise<void> {
    return this.#commits.open()
  }

  async commit(commit: Commit): Promise<Committed | Refused> {
    this.#session = encode(commit.session)
    const call = `SELECT ${this.#schema}.commit($1) AS answer`
    const [row] = await this.#commits.query<{ answer: CommitResponse }>(
      call,
      [write(commit, this.#assumeDurable)],
      COMMIT_MS,
    )
    if (row === undefined) throw new StoreError('PostgreSQL: the commit returned no result')
    const response = row.answer
    if (response.refused !== undefined) return { refused: response.refused }
    return read(response)
  }

  listen(notify: () => void): void {
    this.#listeners.push(notify)
    if (this.#heartbeat !== undefined) return
    // Errors are ignored here, because commits report them. The next heartbeat reconnects.
    let pending: Promise<unknown> | undefined
    const beat = () => {
      const done = () => (pending = undefined)
      pending ??= this.#probeNotifications().then(done, done)
    }
    this.#heartbeat = setInterval(beat, HEARTBEAT_MS).unref()
    beat()
  }

  async read(scope: string): Promise<MarkRow | undefined> {
    const rows = await this.#marks('scope = $1', [encode(scope)], 1)
    return rows[0]
  }

  list(prefix: string, after: string | undefined, limit: number): Promise<MarkRow[]> {
    const pattern = `${encode(prefix).replace(/[\\%_]/g, '\\$&')}%`
    if (after === undefined) return this.#marks('scope LIKE $1', [pattern], limit)
    return this.#marks('scope LIKE $1 AND scope > $2', [pattern, encode(after)], limit)
  }

  leases(after: string | undefined, limit: number): Promise<LeaseRow[]> {
    if (after === undefined) return this.#leases('true', [], limit)
    return this.#leases('scope > $1', [encode(after)], limit)
  }

  async lease(scope: string): Promise<LeaseRow | undefined> {
    const rows = await this.#leases('scope = $1', [encode(scope)], 1)
    return rows[0]
  }

  async sealingKey(fresh: Buffer): Promise<Buffer> {
    const call = `SELECT ${this.#schema}.sealing_key($1) AS key`
    const [row] = await this.#reader.query<{ key: Buffer }>(call, [fresh], COMMIT_MS)
    if (row === undefined) throw new StoreError('PostgreSQL: there is no sealing key')
    await this.#imported.refresh(COMMIT_MS)
    return row.key
  }

  importedKey(scope: string, token: Token): Buffer | undefined {
    return this.#imported.keyOf(encode(scope), token)
  }

  async count(): Promise<number> {
    // Counting millions would take seconds.
    const [row] = await this.#read<{ count: string }>(
      `SELECT greatest(count(*), CASE WHEN count(*) = 100000 THEN
         (SELECT reltuples FROM pg_class WHERE oid = $1::regclass) END)::bigint::text AS count
       FROM (SELECT FROM ${this.#schema}.marks LIMIT 100000) AS first`,
      [`${this.#schema}.marks`],
    )
    return Number(row?.count)
  }

  async halt(why: string): Promise<void> {
    await this.#reader.query(`SELECT ${this.#schema}.halt($1, NULL)`, [encode(why)], COMMIT_MS)
  }

  async resume(generation: bigint): Promise<void> {
    const floor = String(joinToken(generation, 0n))
    await this.#reader.query(`SELECT ${this.#schema}.halt(NULL, $1)`, [floor], COMMIT_MS)
  }

  close(): Promise<void> {
    clearInterval(this.#heartbeat)
    this.#gate.stop()
    this.#commits.close()
    this.#reader.close()
    return Promise.resolve()
  }

  #read<Row extends pg.QueryResultRow>(text: string, values: unknown[]): Promise<Row[]> {
    return this.#reader.query<Row>(text, values, READ_MS)
  }

  async #marks(condition: string, values: unknown[], limit: number): Promise<MarkRow[]> {
    const rows = await this.#read<{ scope: string; mark: string; at: string; by: string | null }>(
      `SELECT scope, greatest(mark, floor)::text AS mark, ${ms('raised_at')} AS at,
         CASE WHEN mark < floor THEN NULL ELSE raised_by END AS by
       FROM ${this.#schema}.marks CROSS JOIN ${this.#schema}.fence
       WHERE ${condition} ORDER BY scope LIMIT ${limit}`,
      values,
    )
    return rows.map(({ scope, mark, at, by }) => ({
      scope: decode(scope),
      mark: BigInt(mark) as Token,
      raisedAt: Number(at),
      raisedBy: by === null ? undefined : decode(by),
    }))
  }

  async #leases(condition: string, values: unknown[], limit: number): Promise<LeaseRow[]> {
    const rows = await this.#read<
      Record<'scope' | 'token' | 'id' | 'holder' | 'ttl' | 'granted' | 'renewed', string> & {
        sealed: boolean
      }
    >(
      `SELECT scope, token::text, id, holder, ttl_ms::text AS ttl, ${ms('granted_at')} AS granted, ${ms('renewed_at')} AS renewed, sealed
       FROM ${this.#schema}.leases JOIN ${this.#schema}.marks USING (scope) CROSS JOIN ${this.#schema}.fence
       WHERE token = greatest(mark, floor) AND ${condition} ORDER BY scope LIMIT ${limit}`,
      values,
    )
    return rows.map(({ scope, token, id, holder, ttl, granted, renewed, sealed }) => ({
      scope: decode(scope),
      token: BigInt(token) as Token,
      id: decode(id),
      holder: decode(holder),
      ttlMs: Number(ttl),
      grantedAt: Number(granted),
      renewedAt: Number(renewed),
      sealed,
    }))
  }

  /** An asynchronous standby may lack marks when it becomes the primary. */
  async #checkStandbys(client: pg.Client): Promise<void> {
    const { rows } = await client.query(
      `SELECT FROM pg_stat_replication r
       WHERE current_setting('synchronous_standby_names') = '' AND coalesce(state, 'streaming') = 'streaming'
         AND NOT EXISTS (SELECT FROM pg_replication_slots s WHERE s.active_pid = r.pid AND slot_type = 'logical')`,
    )
    if (rows.length === 0) return
    this.#warn('PostgreSQL has a standby that is not synchronous. If that becomes the primary, marks can be missing, and older tokens pass. Set synchronous_standby_names') // prettier-ignore
  }

  async #subscribe(client: pg.Client): Promise<void> {
    client.on('notification', ({ payload }) => {
      // If this fails, the heartbeat repeats it.
      if (payload === MERGED) this.#imported.refresh(COMMIT_MS).catch(() => undefined)
      if (payload === this.#probePayload) this.#receivesNotifications = true
      else if (payload !== this.#session) this.#notify()
    })
    await client.query(`LISTEN ${this.#schema}`)
    // Notifications may have been missed while disconnected.
    this.#notify()
  }

  /** A pooler in transaction mode accepts LISTEN, but delivers no notifications. */
  async #probeNotifications(): Promise<void> {
    // Also proves that the connection is alive.
    await this.#imported.refresh(COMMIT_MS)
    if (this.#receivesNotifications || this.#tries > NOTIFICATION_TRIES) return
    if (this.#tries++ === NOTIFICATION_TRIES) {
      this.#warn('PostgreSQL accepts LISTEN, but notifications do not arrive, as through PgBouncer in transaction mode. Where replicas take over from each other, writes wait up to a second longer. Connect directly, or in session mode') // prettier-ignore
      return
    }
    // Use the other connection, because a pooler may still deliver a client's own notifications.
    await this.#commits.query(
      'SELECT pg_notify($1, $2)',
      [this.#name, this.#probePayload],
      COMMIT_MS,
    )
  }

  #notify(): void {
    for (const notify of this.#listeners) notify()
  }

  #warn(message: string): void {
    if (this.#warned.has(message)) return
    this.#warned.add(message)
    this.#events.warned(message)
  }
}

/** The result of the stored function `commit`. Empty lists are null. */
type CommitResponse =
  | { readonly refused: Refused['refused'] }
  | {
      readonly refused?: undefined
      readonly raised: readonly (readonly [mark: string | null, from: string | null, older: boolean, spent: boolean])[] | null // prettier-ignore
      readonly wanted: readonly (readonly [scope: string, mark: string])[] | null
      readonly sessions: readonly (readonly [session: string, number: string, about: string])[] | null // prettier-ignore
      readonly master: string | null
    }

function read({
  raised,
  wanted,
  sessions,
  master,
}: Extract<CommitResponse, { refused?: undefined }>): Committed {
  return {
    raised: (raised ?? []).map(([mark, from, older, spent]) => ({ mark: readToken(mark), from: readToken(from), older, spent })), // prettier-ignore
    wanted: (wanted ?? []).map(([scope, mark]) => ({ scope: decode(scope), mark: BigInt(mark) as Token })), // prettier-ignore
    sessions: (sessions ?? []).map(([session, number, about]) => ({ session: decode(session), number: BigInt(number), about: decode(about) })), // prettier-ignore
    leader: master === null ? undefined : decode(master),
  }
}

function readToken(text: string | null): Token | undefined {
  return text === null ? undefined : (BigInt(text) as Token)
}

/** The argument of the stored function `commit`. Empty lists are omitted. */
function write(commit: Commit, assumeDurable: boolean): string {
  const { session, number, acknowledged, opens, tells, evicts, leads, leaves, raises, forgets, keeps, returns } = commit // prettier-ignore
  const steps = [
    ...leaves.map((scope) => ({ does: 'leave', scope: encode(scope) })),
    ...raises.map(writeRaise),
    ...returns.map(({ scope, by }) => ({ does: 'return', scope: encode(scope), spender: encode(by) })), // prettier-ignore
  ]
  return JSON.stringify({
    session: encode(session),
    number: String(number),
    answered: String(acknowledged),
    assumeDurable: assumeDurable || undefined,
    opens: opens === undefined ? undefined : encode(opens),
    tells: tells === undefined ? undefined : encode(tells),
    buries: filled(evicts.map(writeSession)),
    leads: leads === undefined ? undefined : leads.over === undefined ? {} : writeSession(leads.over), // prettier-ignore
    steps: filled(steps),
    forgets: filled(forgets.map(({ scope, token }) => ({ scope: encode(scope), token: String(token) }))), // prettier-ignore
    keeps: filled(keeps.map(writeLease)),
  })
}

function filled<T>(list: readonly T[]): readonly T[] | undefined {
  return list.length === 0 ? undefined : list
}

function writeSession({ session, number }: { session: string; number: bigint }) {
  return { session: encode(session), number: String(number) }
}

function writeRaise({ scope, to, oldest, rises, spentBy, by }: Raise, place: number) {
  return {
    does: 'raise',
    scope: encode(scope),
    place,
    ...(typeof to === 'bigint'
      ? { token: String(to) }
      : { lease: encode(to.id), holder: encode(to.holder), ttl: to.ttlMs, sealed: true }),
    oldest: oldest === undefined ? undefined : String(oldest),
    rises,
    spender: spentBy === undefined ? undefined : encode(spentBy),
    who: by === undefined ? undefined : encode(by),
  }
}

function writeLease(
  { scope, token, id, holder, ttlMs, grantedAt, renewedAt, sealed }: LeaseRow,
  place: number,
) {
  return {
    place,
    scope: encode(scope),
    token: String(token),
    id: encode(id),
    holder: encode(holder),
    ttl: ttlMs,
    granted_at: new Date(grantedAt).toISOString(),
    renewed_at: new Date(renewedAt).toISOString(),
    sealed,
  }
}

/** SQL for a time in ms since 1970. */
function ms(column: string): string {
  return `round(extract(epoch FROM ${column}) * 1000)::text`
}

/** Escapes U+0000, which PostgreSQL cannot store in text. Preserves sort order and prefixes. */
function encode(text: string): string {
  return text.toWellFormed().replace(/[\0\x01]/g, (character) => (character === '\0' ? '\x01\x01' : '\x01\x02')) // prettier-ignore
}

function decode(text: string): string {
  return text.replace(/\x01[\x01\x02]/g, (pair) => (pair === '\x01\x01' ? '\0' : '\x01'))
}
