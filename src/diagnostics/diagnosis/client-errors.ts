/** Writes to which the proxy objected for a reason other than a stale token, and the remedy for each reason. */
import type { HistoryEntry } from '../history/history.ts'
import { andOthers, readable } from '../words.ts'
import { wasLetThrough, wouldBeRefused } from './entries.ts'
import { senderOf } from './owners.ts'

export interface ClientError {
  readonly who: string
  /** Completes the phrase "X wrote …", in any tense. */
  readonly how: string
  readonly result: string
  /** Set if the writes were forwarded anyway. Completes the phrase "they …". */
  readonly wouldBeRefused: string | undefined
}

/** All errors of one reason and one fate. `who` covers all senders. */
export interface ClientErrors extends ClientError {
  readonly count: number
  /** When the last one happened, in ms since 1970. */
  readonly until: number
}

/** Limits how many reasons a diagnosis describes. */
export const MAX_REASONS = 6

/** Both `history` and the result have the newest first. */
export function groupClientErrors(history: readonly HistoryEntry[]): ClientErrors[] {
  const groups = new Map<string, { newest: ClientErrors; count: number; senders: Set<string> }>()
  for (const entry of history) {
    const error = describeClientError(entry)
    if (error === undefined) continue
    const key = JSON.stringify([error.result, error.wouldBeRefused])
    const newest = { ...error, count: entry.count, until: Date.parse(entry.until) }
    const group = groups.get(key) ?? { newest, count: 0, senders: new Set() }
    group.count += entry.count
    group.senders.add(error.who)
    groups.set(key, group)
  }
  return [...groups.values()].map(({ newest, count, senders }) => ({
    ...newest,
    count,
    who: andOthers(newest.who, senders.size),
  }))
}

export function describeClientError(entry: HistoryEntry): ClientError | undefined {
  const result = reasonOf(entry)
  if (result === undefined) return undefined
  return {
    who: senderOf(entry),
    how: REASONS.get(result)?.how ?? `(${readable(result)})`,
    result,
    wouldBeRefused: wasLetThrough(entry) ? wouldBeRefused(entry) : undefined,
  }
}

function reasonOf({ event, token, result = 'refused' }: HistoryEntry): string | undefined {
  if (event === 'unissued_write') return 'unissued'
  if (event !== 'write_refused' && event !== 'write_passed') return undefined
  if (result !== 'malformed') return result
  // A refused write has a token if that could be parsed. One that passed never has.
  if (event === 'write_passed') return 'malformed_or_above_max'
  return token === undefined ? result : 'above_max'
}

export interface Remedy {
  /** Undefined if the clients have nothing to change. */
  readonly what?: (who: string) => string
  readonly why: string
  /** Replaces `why` for writes that were forwarded. */
  readonly whyIfForwarded?: string
  readonly command?: string
}

export function remedyFor(result: string): Remedy {
  return REASONS.get(result) ?? READ_THE_RESPONSE
}

const READ_THE_RESPONSE: Remedy = {
  what: (who) => `Check the writes of ${who}.`,
  why: 'Each response says what to do.',
  whyIfForwarded: 'They were not fenced.',
}

const TRY_AGAIN = 'Nothing was sent, and clients can try again.'

/** The state of the store, the API and the routes is not a matter of one scope, so no remedy is about it. */
const REASONS: ReadonlyMap<string, Remedy & { readonly how: string }> = new Map(
  Object.entries<Remedy & { readonly how: string }>({
    missing: {
      how: 'without a token',
      what: (who) => `Make ${who} send its token.`,
      why: 'Each write needs the whole token of its lock or lease.',
      whyIfForwarded:
        'Writes without one were not fenced. That needs no action if missingToken: pass is meant for them.',
    },
    malformed: {
      how: 'with a malformed token',
      what: (who) => `Make ${who} send its token unchanged.`,
      why: 'It begins with a decimal number, and goes in one header.',
    },
    above_max: {
      how: 'with a token above token.max',
      what: (who) => `Make ${who} send the token of its lock.`,
      why: 'It may be sending a timestamp. If your lock service does count this high, raise token.max.',
    },
    malformed_or_above_max: {
      how: 'with a malformed token or one above token.max',
      what: (who) => `Make ${who} send the token of its lock unchanged.`,
      why: 'It begins with a decimal number, and goes in one header.',
    },
    forbidden: {
      how: 'without permission for this scope',
      what: (who) => `If ${who} should write here, check its key or certificate.`,
      why: 'It needs an entry in the setting clients that covers this scope. The log has the reason.',
      whyIfForwarded: 'It needs an entry in the setting clients that covers this scope.',
    },
    unissued: {
      how: 'with a token that was not issued for this scope',
      what: (who) => `Make ${who} take a lease on this scope, and send that lease's whole token.`,
      why: 'The token includes the seal after the ~, and is valid for one scope only.',
    },
    ambiguous: {
      how: 'with an ambiguous path or method',
      what: (who) => `Check the requests of ${who}.`,
      why: 'The command check says why a path does not fit its route.',
    },
    unscoped: {
      how: 'without a valid list of its scopes',
      what: (who) => `Make ${who} name the scopes of its writes.`,
      why: 'The route takes them from a header.',
      whyIfForwarded:
        'Writes without them were not fenced. That needs no action if missingScope: pass is meant for them.',
    },
    other_scope: {
      how: 'together with another scope that it does not own',
      what: (who) => `Look at the other scopes of ${who}.`,
      why: 'A write passes in all of its scopes or in none. The history names the one that refused it.',
      command: 'fencing-proxy history --since 1h',
    },
    repeated: {
      how: 'with a token that had been used before',
      what: (who) => `Make ${who} use a new token for each write.`,
      why: 'A route with repeat: once accepts each token once.',
    },
    busy: {
      how: 'while the proxy was busy',
      what: () => 'If it recurs, check the proxy log.',
      why: `It names the cause. ${TRY_AGAIN}`,
    },
    unavailable: {
      how: 'with the fence unavailable',
      why: TRY_AGAIN,
      whyIfForwarded: 'The clients made no mistake.',
    },
    unreachable: { how: 'with the API unreachable', why: TRY_AGAIN },
    incomplete: { how: 'with an incomplete body', why: TRY_AGAIN },
  }),
)
