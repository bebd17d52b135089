import { FIRST_ISSUED, nextToken, type Token } from '../../base/token.ts'
import type { LeaseTerms, Raise, Raised } from '../store.ts'
import type { KeyValue, TxnResponse } from './etcd_pb.ts'
import type { RaiseStep } from './steps.ts'
import {
  beyond,
  digits,
  readLease,
  tokenIn,
  writeLease,
  writeMark,
  writeRaiser,
  type Keys,
} from './records.ts'
import {
  bytes,
  found,
  get,
  getAll,
  inner,
  isAbove,
  isBelow,
  put,
  remove,
  replaced,
  text,
  txn,
  unchanged,
  type Op,
  type Text,
} from './txn.ts'

/** A raise as an operation of a transaction. */
export interface AskedRaise {
  readonly op: Op
  /** Undefined if nothing was done, because the mark or the lease is no longer what was seen. */
  read(response: TxnResponse): RaiseResponse | undefined
}

export interface RaiseResponse extends Omit<Raised, 'older'> {
  /** Who is present with older tokens. Some of them may be buried. */
  readonly older: readonly string[]
  /** Who was told that it is wanted. */
  readonly told: readonly string[]
}

export interface RaiseContext {
  readonly keys: Keys
  readonly session: string
  /** No mark counts as lower than this. */
  readonly floor: Token | undefined
  /** Other sessions that are told that they are wanted, if they are present with older tokens. */
  readonly others: readonly string[]
}

/** What was read of a scope before a lease is issued there. */
export interface Seen {
  readonly mark: KeyValue | undefined
  readonly lease: KeyValue | undefined
}

export function askRaise(step: RaiseStep, token: Token, context: RaiseContext): AskedRaise {
  const { keys, floor } = context
  const { scope, raise } = step
  if (floor !== undefined && token < floor) return askMark(step, context)
  const mark = bytes(keys.marks + scope)
  const rises = raise.rises || token === floor
  const isPresent = present(step, token, context)
  const isNot = [get(mark), ...leaveIfAsked(step, context)]
  return {
    op: rises
      ? txn([isAbove(mark, beyond(token))], isNot, isPresent)
      : txn([isAbove(mark, digits(token)), isBelow(mark, beyond(token))], isPresent, isNot),
    read: ({ succeeded, responses }) =>
      succeeded === rises
        ? readMarkOnly(responses, floor)
        : readPresent(responses, raise, token, context),
  }
}

/** Issues the next token of the scope, or the same again to who has it. Only the master may ask. */
export function askIssue(
  step: RaiseStep,
  terms: LeaseTerms,
  seen: Seen,
  context: RaiseContext,
): AskedRaise {
  const { keys, floor } = context
  const { scope, raise } = step
  const from = highest(seen.mark && tokenIn(text(seen.mark.value)), floor)
  const lease = seen.lease && readLease(scope, text(seen.lease.value))
  const isHeld = lease?.id === terms.id && lease.token === from
  const token = isHeld ? from : from === undefined ? FIRST_ISSUED : nextToken(from)
  if (token === undefined) return refuseIssue(step, context)
  if (!raise.rises && token !== from) return askMark(step, context)
  const now = Date.now()
  const { id, holder, ttlMs } = terms
  const row = { scope, token, id, holder, ttlMs, grantedAt: now, renewedAt: now, sealed: true }
  return {
    op: txn(
      [
        unchanged(keys.marks + scope, seen.mark?.modRevision ?? 0n),
        unchanged(keys.leases + scope, seen.lease?.modRevision ?? 0n),
      ],
      [...present(step, token, context), put(keys.leases + scope, writeLease(row))],
    ),
    read: ({ succeeded, responses }) =>
      succeeded ? readPresent(responses, raise, token, context) : undefined,
  }
}

/** Answers that no lease is issued. */
export function refuseIssue(step: RaiseStep, context: RaiseContext): AskedRaise {
  return {
    op: txn([], leaveIfAsked(step, context)),
    read: () => ({ mark: undefined, from: undefined, older: [], told: [], spent: false }),
  }
}

/** Answers the mark, and raises nothing, whatever it is. */
function askMark(step: RaiseStep, context: RaiseContext): AskedRaise {
  return {
    op: txn([], [get(context.keys.marks + step.scope), ...leaveIfAsked(step, context)]),
    read: ({ responses }) => readMarkOnly(responses, context.floor),
  }
}

function leaveIfAsked({ scope, leaves }: RaiseStep, { keys, session }: RaiseContext): Op[] {
  return leaves ? leave(keys, scope, session) : []
}

export function leave(keys: Keys, scope: string, session: string): Op[] {
  return [remove(keys.presencesIn(scope) + session), remove(keys.wantedOf(session) + scope)]
}

/** What is done if `token` is the mark, or becomes it. */
function present({ raise, leaves }: RaiseStep, token: Token, context: RaiseContext): Op[] {
  const { scope, oldest = token, spentBy, by } = raise
  const { keys, session, floor, others } = context
  const mark = bytes(keys.marks + scope)
  const spent = bytes(keys.spent + scope)
  const wanted = bytes(keys.wantedOf(session) + scope)
  const there = keys.presencesIn(scope)
  const current = bytes(digits(token))
  const joins = [get(spent)]
  const rises = [put(mark, writeMark(token, Date.now()), true)]
  if (spentBy === undefined) rises.push(remove(spent))
  else {
    joins.push(txn([unchanged(spent, 0n)], [put(spent, spentBy)]))
    rises.push(put(spent, spentBy))
  }
  // The lowest mark counted before, whatever was recorded.
  if (by !== undefined && token !== floor)
    rises.push(put(keys.raisers + scope, writeRaiser(token, by)))
  return [
    txn([isAbove(mark, current)], joins, rises),
    put(there + session, oldest === token ? current : digits(oldest)),
    getAll(there),
    ...others.map((other) => want(keys, scope, other, current)),
    // If it still has older writes, it stays wanted, and learns of the new mark.
    oldest < token && !leaves
      ? txn([isBelow(wanted, current)], [put(wanted, current)])
      : remove(wanted),
  ]
}

/** Tells a session that it is wanted in a scope, if it is present there with older tokens than `mark`. */
function want(keys: Keys, scope: string, session: string, mark: Text): Op {
  return txn(
    [isBelow(keys.presencesIn(scope) + session, mark)],
    [put(keys.wantedOf(session) + scope, mark)],
  )
}

/** The same after the raise. Meanwhile the session may have been told of a higher mark. */
export function wantLater(keys: Keys, scope: string, session: string, mark: Token): Op {
  const told = keys.wantedOf(session) + scope
  return txn([isAbove(told, digits(mark))], [], [want(keys, scope, session, digits(mark))])
}

function readPresent(
  [first, , there]: TxnResponse['responses'],
  { scope, spentBy }: Raise,
  token: Token,
  { keys, session, floor, others: told }: RaiseContext,
): RaiseResponse {
  const { succeeded: joined, responses } = inner(first)
  const older = found(there)
    .filter(({ value }) => tokenIn(text(value)) < token)
    .map(({ key }) => text(key).slice(keys.presencesIn(scope).length))
    .filter((other) => other !== session)
  if (joined) {
    const [spent] = found(responses[0])
    return { mark: token, from: token, older, told, spent: spent !== undefined && text(spent.value) !== spentBy } // prettier-ignore
  }
  const before = replaced(responses[0])
  const from = highest(before === undefined ? undefined : tokenIn(before), floor)
  return { mark: token, from, older, told, spent: false }
}

function readMarkOnly(
  [response]: TxnResponse['responses'],
  floor: Token | undefined,
): RaiseResponse {
  const [row] = found(response)
  const mark = highest(row && tokenIn(text(row.value)), floor)
  return { mark, from: mark, older: [], told: [], spent: false }
}

function highest(a: Token | undefined, b: Token | undefined): Token | undefined {
  if (a === undefined || b === undefined) return a ?? b
  return a > b ? a : b
}
