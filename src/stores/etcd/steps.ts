import type { Token } from '../../model/token.ts'
import type { Commit, LeaseRow, Raise } from '../../core/store/store.ts'

/**
 * A part may contain this many raises, and as many other steps. etcd allows 128 operations, and
 * nested operations need the remainder.
 */
export const MAX_STEPS = 100
/** etcd limits a request to 1.5 MiB. */
const MAX_BYTES = 1_000_000
/**
 * A raise notifies at most this many sessions in its own transaction. The rest are notified
 * afterwards. Each session adds 250 bytes to every raise, and etcd keeps its last 100,000
 * transactions in memory.
 */
export const MAX_NOTIFIED = 4

/** One change of a commit. */
export type Step =
  | { readonly kind: 'evict'; readonly session: string; readonly number: bigint }
  /**
   * Becomes the leader if there is none, or if the leader still has the commit number in `over`.
   */
  | { readonly kind: 'lead'; readonly over: Commit['evicts'] }
  | { readonly kind: 'deletePresence'; readonly scope: string }
  | RaiseStep
  | { readonly kind: 'deleteLease'; readonly scope: string; readonly token: Token }
  | { readonly kind: 'putLease'; readonly scope: string; readonly lease: LeaseRow }
  | { readonly kind: 'return'; readonly scope: string; readonly by: string }
  /** The session evicts itself. */
  | { readonly kind: 'end' }

export interface RaiseStep {
  readonly kind: 'raise'
  readonly scope: string
  readonly raise: Raise
  /** The session's presence in the scope is deleted before the raise. */
  readonly deletesPresence: boolean
}

/** The changes of a commit, in their order. */
export function commitSteps(commit: Commit): Step[] {
  const {
    session,
    number,
    evicts,
    leads,
    presenceDeletes,
    returns,
    raises,
    leasePuts,
    leaseDeletes,
  } = commit
  const others = evicts.filter((each) => each.session !== session)
  const ends = evicts.some((each) => each.session === session && each.number === number)
  const raised = new Set(raises.map(({ scope }) => scope))
  const deleted = new Set(presenceDeletes)
  const over = [...(leads?.over === undefined ? [] : [leads.over]), ...others]
  return [
    ...others.map((each) => ({ kind: 'evict' as const, ...each })),
    ...(leads === undefined ? [] : [{ kind: 'lead' as const, over }]),
    ...[...deleted]
      .filter((scope) => !raised.has(scope))
      .map((scope) => ({ kind: 'deletePresence' as const, scope })),
    ...returns.map((each) => ({ kind: 'return' as const, ...each })),
    ...raises.map((raise) => {
      const { scope } = raise
      return { kind: 'raise' as const, scope, raise, deletesPresence: deleted.has(scope) }
    }),
    ...leasePuts.map((lease) => ({ kind: 'putLease' as const, scope: lease.scope, lease })),
    ...leaseDeletes.map((each) => ({ kind: 'deleteLease' as const, ...each })),
    ...(ends ? [{ kind: 'end' as const }] : []),
  ]
}

/** Removes and returns the leading steps that fit into one transaction. */
export function takePart(steps: Step[]): Step[] {
  const names = new Set<string>()
  let raises = 0
  let size = 0
  let leads = false
  const end = steps.findIndex((step, i) => {
    // A transaction cannot write a key twice.
    const name = 'scope' in step ? step.scope : 'session' in step ? step.session : undefined
    if (name !== undefined && names.has(name)) return true
    // Only the response shows whether the session has become the leader.
    if (leads && needsLeader(step)) return true
    if (name !== undefined) names.add(name)
    if (step.kind === 'lead') leads = true
    if (step.kind === 'raise') raises++
    size += sizeOf(step)
    return i > 0 && (Math.max(raises, i + 1 - raises) > MAX_STEPS || size > MAX_BYTES)
  })
  return steps.splice(0, end === -1 ? steps.length : end)
}

/**
 * An upper bound on the size of a step, in bytes. A raise repeats its scope up to 16 times, and
 * twice more for each session that it notifies.
 */
function sizeOf(step: Step): number {
  const scope = 'scope' in step ? Buffer.byteLength(step.scope) : 0
  if (step.kind !== 'raise') return 4 * (scope + 150)
  return (16 + 2 * MAX_NOTIFIED) * (scope + 150) + Buffer.byteLength(step.raise.by ?? '')
}

/** Whether the step depends on which session is the leader. */
export function needsLeader(step: Step): boolean {
  if (step.kind === 'raise') return typeof step.raise.to !== 'bigint'
  return step.kind === 'lead' || step.kind === 'deleteLease' || step.kind === 'putLease'
}
