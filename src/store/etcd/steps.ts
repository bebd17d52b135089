import type { Token } from '../../base/token.ts'
import type { Commit, LeaseRow, Raise } from '../store.ts'

/** How many raises a part has at most, and how many other steps. Raises leave no more of 128 operations. */
export const MAX_STEPS = 100
/** etcd takes 1.5 MiB. */
const MAX_BYTES = 1_000_000
/**
 * A raise tells so many other sessions at once that they are wanted. The others are told after it.
 * Each costs 250 bytes of every raise, and etcd keeps its last 100,000 transactions in memory.
 */
export const MAX_NOTIFIED = 4

/** One change of a commit. */
export type Step =
  | { readonly kind: 'bury'; readonly session: string; readonly number: bigint }
  /** In place of no master, or of one that has this number still. */
  | { readonly kind: 'lead'; readonly over: Commit['evicts'] }
  | { readonly kind: 'leave'; readonly scope: string }
  | RaiseStep
  | { readonly kind: 'forget'; readonly scope: string; readonly token: Token }
  | { readonly kind: 'keep'; readonly scope: string; readonly lease: LeaseRow }
  | { readonly kind: 'return'; readonly scope: string; readonly by: string }
  /** The session buries itself. */
  | { readonly kind: 'end' }

export interface RaiseStep {
  readonly kind: 'raise'
  readonly scope: string
  readonly raise: Raise
  /** The session leaves the scope before it raises there. */
  readonly leaves: boolean
}

/** The changes of a commit, in their order. */
export function stepsOf(commit: Commit): Step[] {
  const { session, number, evicts, leads, leaves, returns, raises, keeps, forgets } = commit
  const others = evicts.filter((each) => each.session !== session)
  const ends = evicts.some((each) => each.session === session && each.number === number)
  const raised = new Set(raises.map(({ scope }) => scope))
  const left = new Set(leaves)
  const over = [...(leads?.over === undefined ? [] : [leads.over]), ...others]
  return [
    ...others.map((each) => ({ kind: 'bury' as const, ...each })),
    ...(leads === undefined ? [] : [{ kind: 'lead' as const, over }]),
    ...[...left]
      .filter((scope) => !raised.has(scope))
      .map((scope) => ({ kind: 'leave' as const, scope })),
    ...returns.map((each) => ({ kind: 'return' as const, ...each })),
    ...raises.map((raise) => {
      const { scope } = raise
      return { kind: 'raise' as const, scope, raise, leaves: left.has(scope) }
    }),
    ...keeps.map((lease) => ({ kind: 'keep' as const, scope: lease.scope, lease })),
    ...forgets.map((each) => ({ kind: 'forget' as const, ...each })),
    ...(ends ? [{ kind: 'end' as const }] : []),
  ]
}

/** Takes the first steps out that fit into one transaction. */
export function takePart(steps: Step[]): Step[] {
  const names = new Set<string>()
  let raises = 0
  let size = 0
  let leads = false
  const end = steps.findIndex((step, i) => {
    // Nothing can be written twice in a transaction.
    const name = 'scope' in step ? step.scope : 'session' in step ? step.session : undefined
    if (name !== undefined && names.has(name)) return true
    // Only the answer says whether the session has become the master.
    if (leads && needsLeader(step)) return true
    if (name !== undefined) names.add(name)
    if (step.kind === 'lead') leads = true
    if (step.kind === 'raise') raises++
    size += sizeOf(step)
    return i > 0 && (Math.max(raises, i + 1 - raises) > MAX_STEPS || size > MAX_BYTES)
  })
  return steps.splice(0, end === -1 ? steps.length : end)
}

/** An upper limit, in bytes. A raise names its scope up to 16 times, and twice for each session that it tells. */
function sizeOf(step: Step): number {
  const scope = 'scope' in step ? Buffer.byteLength(step.scope) : 0
  if (step.kind !== 'raise') return 4 * (scope + 150)
  return (16 + 2 * MAX_NOTIFIED) * (scope + 150) + Buffer.byteLength(step.raise.by ?? '')
}

/** Only the master may do it. */
export function needsLeader(step: Step): boolean {
  if (step.kind === 'raise') return typeof step.raise.to !== 'bigint'
  return step.kind === 'lead' || step.kind === 'forget' || step.kind === 'keep'
}
