import type { Token } from '../base/token.ts'

/**
 * What replicas share: a durable record with one transaction, `commit`, and a bell. `src/fence/replica/replica.ts` is
 * its only user, and holds the protocol that stands over it.
 *
 * Words: a session is one run of one replica. It numbers its commits. A presence says which writes of
 * a scope a session may have under way. A session that falls silent is buried by the others.
 *
 * Order: commits take effect one after the other, whoever sent them, and each sees all that came
 * before.
 *
 * Durability: when `commit` resolves, all of it is on disk, and survives a crash and a loss of power.
 * Where the record has copies, it survives the loss of one, too.
 *
 * Failure: `commit` rejects with a `StoreError` if nobody knows what became of it. It may have taken
 * effect, or may still do so later, until a commit of the same session with a higher number has. So
 * the next commit of a session always has a new number.
 *
 * Scopes are well-formed Unicode. A lone surrogate has no form in UTF-8, so scopes that differ only
 * in lone surrogates may share a mark.
 */
export interface Store {
  /** How many changes one commit may have: raises and all others, except burials, together. */
  readonly maxRaises: number

  /** Connects ahead of a commit, which would otherwise do that itself. Rejects with a `StoreError`. */
  connect?(): Promise<void>

  /**
   * Does everything in `commit`, or nothing. A session may have one commit under way at a time. An
   * engine that others share has a time limit of its own for it, of about a second.
   *
   * `Refused` means that nothing was done and nothing will be. A commit that arrives after one with the
   * same or a higher number does nothing either, and rejects.
   */
  commit(commit: Commit): Promise<Committed | Refused>

  /**
   * Calls `notify` when the next commit may tell something new: somebody waits for a presence of this
   * session, or one that it waits for has changed. Bells may be late, doubled or lost. They save time,
   * and nothing depends on them.
   */
  listen(notify: () => void): void

  /** The mark of one scope, or undefined if it has none. Rejects with a `StoreError`. */
  read(scope: string): Promise<MarkRow | undefined>

  /**
   * The first `limit` marks whose scope begins with `prefix` and comes after the scope `after`, if
   * that is given. The order is that of the scopes' bytes in UTF-8. Rejects with a `StoreError`.
   */
  list(prefix: string, after: string | undefined, limit: number): Promise<MarkRow[]>

  /**
   * The leases that were issued and not forgotten, in pages as in `list`. Leaves out a lease whose
   * token is no longer the mark of its scope. Rejects with a `StoreError`.
   */
  leases(after: string | undefined, limit: number): Promise<LeaseRow[]>

  /** The lease of one scope, under the same conditions. Rejects with a `StoreError`. */
  lease(scope: string): Promise<LeaseRow | undefined>

  /**
   * The key that seals tokens, the same for all who use the engine. If there is none yet, it is `fresh`
   * from now on. Resolves when the key is on disk. Rejects with a `StoreError`.
   */
  sealingKey(fresh: Buffer): Promise<Buffer>

  /**
   * If the lease of `token` was carried over from a store with another sealing key: that key. It counts
   * for this token only, beside the store's own. Available once `sealingKey` has resolved.
   */
  importedKey?(scope: string, token: Token): Buffer | undefined

  /** How many scopes have a mark. May be an estimate. Rejects with a `StoreError`. */
  count(): Promise<number>

  /** Later calls reject. Calls under way may still take effect. Never rejects. */
  close(): Promise<void>
}

/**
 * One transaction. Its parts take effect in the order of these fields. Each commit has all arrays;
 * most of them are empty.
 */
export interface Commit {
  readonly session: string
  /** Higher than in every earlier commit of the session, whatever became of that. */
  readonly number: bigint
  /** The number of the session's last commit that was answered. 0 if none was. */
  readonly answered: bigint
  /**
   * Begins the session. Only its first commit has this, and nothing else. The text is what the session
   * tells the others about itself. The engine does not read it.
   */
  readonly opens?: string | undefined
  /**
   * Replaces what the session tells the others about itself. Whoever opens a session later, and every
   * commit after this one, sees the new text.
   */
  readonly tells?: string | undefined
  /**
   * Ends sessions with all their presences, if their number is still this one. For 30 days the engine
   * remembers that they were buried. A session may also bury itself: then its number is that of this
   * commit, which has nothing else, and it has no later one.
   */
  readonly evicts: readonly { readonly session: string; readonly number: bigint }[]
  /**
   * Makes this session the master, which is the only one that may change leases. Takes effect if there
   * is no master, or it was buried, or it is `over` and has that number still.
   */
  readonly leads?:
    { readonly over: { readonly session: string; readonly number: bigint } | undefined } | undefined
  /** Scopes that the session has nothing under way in any more. Deletes its presences there. */
  readonly leaves: readonly string[]
  /** Gives tokens back that `by` has spent. */
  readonly returns: readonly { readonly scope: string; readonly by: string }[]
  /** At most one for each scope. */
  readonly raises: readonly Raise[]
  /** Writes leases as they are, if their token is the mark of the scope. The last one for a scope counts. */
  readonly keeps: readonly LeaseRow[]
  /** Deletes leases, if their token is still that of the scope's lease. The marks stay. */
  readonly forgets: readonly { readonly scope: string; readonly token: Token }[]
}

/**
 * Raises the mark of `scope`, if there is none or a lower one. If the mark is then the token of the
 * raise, the session is present in the scope.
 */
export interface Raise {
  readonly scope: string
  /**
   * With `LeaseTerms`, the next token is issued (1 if there is no mark), and the lease is stored in
   * place of an earlier one. If the mark is that of a lease with this id, it is issued again.
   */
  readonly to: Token | LeaseTerms
  /** The oldest token of which the session may have writes under way; undefined if that is `to`. */
  readonly oldest: Token | undefined
  /** If false, the session only joins: a lower mark, or none, stays as it is. */
  readonly rises: boolean
  /**
   * For routes that take each token once: a name for who spends the token, if it is the mark then and
   * nobody has spent it.
   */
  readonly spentBy: string | undefined
  /**
   * Who raises the mark, if it rises: JSON of up to 1000 characters, kept with the mark. For people to read
   * only. The engine does not read it.
   */
  readonly by?: string | undefined
}

export interface Committed {
  readonly refused?: undefined
  /** In the order of the commit's raises. */
  readonly raised: readonly Raised[]
  /** Scopes in which this session is present and another waits for its older writes, with their marks. */
  readonly wanted: readonly { readonly scope: string; readonly mark: Token }[]
  /** All other sessions that live, as far as the engine knows. */
  readonly sessions: readonly Session[]
  /** The session that may change leases. Undefined if there is none, or if it was buried. */
  readonly leader: string | undefined
}

/** If `mark` is not the token of the raise, `older` and `spent` are false. */
export interface Raised {
  /**
   * The scope's mark after the raise. Undefined if it has none, because the raise may not make one.
   * Undefined also if no lease could be issued: the session is not the master, or the scope has used
   * up its tokens.
   */
  readonly mark: Token | undefined
  /** The scope's mark before the raise. Undefined if it had none, or if `mark` is undefined. */
  readonly from: Token | undefined
  /** Whether other sessions are present with tokens older than `mark`. They are told that they are wanted. */
  readonly older: boolean
  /** Whether the token is spent, by another than the raise's `spentBy`. */
  readonly spent: boolean
}

export interface Session {
  readonly session: string
  /** Of its last commit. */
  readonly number: bigint
  /** What it told when it opened. */
  readonly about: string
}

/**
 * Why a commit was refused.
 * - `buried`: others have ended the session.
 * - `lost`: the engine does not know the session and has not buried it, or it has forgotten commits
 *   that it answered. It was put back to an earlier state, and marks are missing.
 * - `halted`: a replica has found that marks are missing. Nobody may commit until `resume`.
 */
export interface Refused {
  readonly refused: 'buried' | 'lost' | 'halted'
}

/** An engine that only one process can use. */
export interface EmbeddedStore extends Store {
  /**
   * Writes a whole, consistent copy to the new file `path`, which only this user may read. Commits go on
   * meanwhile. Rejects with a `StoreError`, and nothing is left of the copy then.
   */
  backup(path: string): Promise<void>
}

/** An engine that several replicas share. */
export interface SharedStore extends Store {
  /** Refuses every commit from now on, because marks are missing. Rejects with a `StoreError`. */
  halt(why: string): Promise<void>

  /**
   * Allows commits again. From then on no mark is below the first token of `generation`, whatever is
   * recorded. This holds for scopes without a mark, too. Rejects with a `StoreError`.
   */
  resume(generation: bigint): Promise<void>
}

export interface MarkRow {
  readonly scope: string
  readonly mark: Token
  /** Wall-clock time of the raise, in ms since 1970. For people to read only. */
  readonly raisedAt: number
  /** What the raise said about who made it. Marks from before that was recorded have none. */
  readonly raisedBy?: string | undefined
}

/** What a lease was issued with. */
export interface LeaseTerms {
  /** A secret: whoever knows it may renew and release the lease. */
  readonly id: string
  /** What the holder calls itself. For people to read only. */
  readonly holder: string
  readonly ttlMs: number
}

export interface LeaseRow extends LeaseTerms {
  readonly scope: string
  readonly token: Token
  /** Wall-clock time of the grant, in ms since 1970. For people to read only. */
  readonly grantedAt: number
  /** Wall-clock time of the last renewal that was recorded, or of the grant. */
  readonly renewedAt: number
  /** The holder was given its token with a seal. Leases from before there were seals have none. */
  readonly sealed: boolean
}

/** What an engine reports while it works, for metrics and logs. */
export interface StoreEvents {
  /** Something failed that nobody waits for. */
  failed(error: StoreError): void
  /** The engine works, but not as it should. The message says what an operator can do about it. */
  warned(message: string): void
  /** The engine has ended unexpectedly. No later call can succeed. */
  died(error: StoreError): void
}

/** The store could not do what was asked. `message` tells an operator why, and what to do. */
export class StoreError extends Error {
  override readonly name = 'StoreError'
}

/** The store is as it should be, but its disk is full, read-only or fails. It may be opened later. */
export class DiskError extends StoreError {}
