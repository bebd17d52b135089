/**
 * The lease leader as a model. It relies on sessions as `protocol.ts` checks them. The property: a lease
 * that a valid leader renews is the scope's mark, so its holder's writes are not refused.
 *
 * A leader may read at an outdated server, which has a copy of the store from any earlier moment.
 */
import type { Model, Step } from './explore.ts'
import { at } from './state.ts'

export type LeaderDefect =
  | 'any-session-issues'
  | 'late-issues-apply'
  | 'read-before-election'
  | 'read-without-proof'
  | 'proof-without-number'

const TOKENS = 4

interface State {
  leader: number | null
  /** The mark, which is also the token of the stored lease. */
  mark: number
  replicas: Replica[]
  outdated: Outdated | null
}

interface Outdated {
  leader: number | null
  mark: number
  /** It has the commit of the latest election. This stands for the comparison of commit numbers. */
  hasElection: boolean
}

interface Replica {
  isValid: boolean
  isLeading: boolean
  /** The token of the lease in its memory; 0 if none. Null until it has read the lease. */
  lease: number | null
  isIssuing: boolean
  /** The token in a response that is on its way. */
  issued: number | null
  /** Only with `late-issues-apply`: a commit of an earlier term is on its way. */
  hasLateIssue: boolean
  /** Only with `read-before-election`: the lease that it has read. */
  read: number | null
}

export function leaderModel(defect?: LeaderDefect): Model<State> {
  const follower = (): Replica => ({
    isValid: true,
    isLeading: false,
    lease: null,
    isIssuing: false,
    issued: null,
    hasLateIssue: false,
    read: null,
  })
  return {
    initial: { leader: null, mark: 0, replicas: [follower(), follower()], outdated: null },
    copy: structuredClone,
    steps: (state) => [
      ...(state.outdated === null ? [FALL_BEHIND] : []),
      ...[0, 1].flatMap((id) => [...stepsOf(state, id, defect)]),
    ],
  }
}

const FALL_BEHIND: Step<State> = {
  label: 'a server falls behind',
  apply: (next) =>
    void (next.outdated = { leader: next.leader, mark: next.mark, hasElection: true }),
}

function isBelieved({ leader, hasElection }: Outdated, id: number, defect?: LeaderDefect): boolean {
  if (defect === 'read-without-proof') return true
  return leader === id && (hasElection || defect === 'proof-without-number')
}

function* stepsOf(state: State, id: number, defect?: LeaderDefect): Iterable<Step<State>> {
  const { leader, mark, replicas, outdated } = state
  const { isValid, isLeading, lease, isIssuing, issued, hasLateIssue, read } = at(replicas, id)
  const step = (
    label: string,
    mine: Partial<Replica>,
    stored: Partial<State> = {},
  ): Step<State> => ({
    label: `replica ${id} ${label}`,
    apply(next) {
      Object.assign(at(next.replicas, id), mine)
      Object.assign(next, stored)
    },
  })
  const raised = { mark: mark + 1 }
  const resigned = { isLeading: false, lease: null, issued: null, read: null }

  if (isIssuing && mark < TOKENS) {
    yield leader === id || defect === 'any-session-issues'
      ? step(
          'has its issue applied',
          { isIssuing: false, issued: isLeading ? raised.mark : null },
          raised,
        )
      : step('has its issue refused', { isIssuing: false })
  }
  if (hasLateIssue && leader === id && mark < TOKENS) {
    yield step('has an issue of its last term applied', { hasLateIssue: false }, raised)
  }
  if (!isValid) {
    yield step('renews its session', { isValid: true })
    return
  }
  yield step('loses its session', { ...resigned, isValid: false })

  if (!isLeading) {
    if (leader !== null && leader !== id && at(replicas, leader).isValid) return
    if (defect === 'read-before-election') yield step('reads the lease', { read: mark })
    // The election has a higher commit number, which shuts out earlier issues.
    const isLate = isIssuing && defect === 'late-issues-apply'
    const elected = { isLeading: true, lease: read, isIssuing: false, hasLateIssue: isLate }
    const behind = outdated && { ...outdated, hasElection: false }
    yield step('becomes the leader', elected, { leader: id, outdated: behind })
  } else if (lease === null) {
    yield step('reads its lease', { lease: mark })
    if (outdated !== null && isBelieved(outdated, id, defect))
      yield step('reads its lease at the outdated server', { lease: outdated.mark })
    yield step('cannot read, and gives way', resigned, { leader: null })
  } else if (isIssuing) yield step('abandons its issue', resigned)
  else if (issued !== null) yield step(`grants lease ${issued}`, { lease: issued, issued: null })
  else if (lease === 0) yield step('sends an issue', { isIssuing: true })
  else if (lease === mark) yield step(`lets lease ${lease} expire`, { lease: 0 })
  else yield { ...step(`renews lease ${lease}`, {}), violation: `the mark is ${mark}` }
}
