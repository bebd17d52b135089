/**
 * A store that goes back to a snapshot, and a replica that may be paused meanwhile. Every snapshot has the replica's
 * session. The properties: the replica does not continue on a store that lacks a mark which it has seen, and it does
 * not halt a store that has all of those marks, or that was resumed above them.
 */
import type { Model, Step } from './explore.ts'

export const ROLLBACK_DEFECTS = [
  'eviction-hides-loss',
  'resume-is-a-loss',
  'any-floor-is-a-resume',
  'unacknowledged-commit-is-a-loss',
] as const

export type RollbackDefect = (typeof ROLLBACK_DEFECTS)[number]

const COMMITS = 3
/** The store was resumed before, and the replica has seen this floor. */
const KNOWN_FLOOR = 1
/** The floor of a later resume is above every token. */
const RESUMED_FLOOR = KNOWN_FLOOR + COMMITS + 1

interface Store {
  /** The number of the session's last commit. Its eviction keeps that number. */
  readonly number: number
  readonly isEvicted: boolean
  readonly mark: number
  readonly floor: number
}

interface State {
  store: Store
  snapshot: Store | null
  /** `suspects`: the store has refused a commit, and the replica has yet to inspect it. */
  mode: 'commits' | 'suspects' | 'rejoined' | 'halted'
  sent: number
  acknowledged: number
  /** The newest token that the replica has forwarded. */
  begun: number
}

export function rollbackModel(defect?: RollbackDefect): Model<State> {
  const store = { number: 0, isEvicted: false, mark: 0, floor: KNOWN_FLOOR }
  return {
    initial: { store, snapshot: null, mode: 'commits', sent: 0, acknowledged: 0, begun: 0 },
    copy: (state) => ({ ...state }),
    *steps(state) {
      if (state.mode === 'commits') yield* commitSteps(state, defect)
      else if (state.mode === 'suspects') yield inspect(state, defect)
      else return
      yield* storeSteps(state)
    },
  }
}

function* storeSteps({ store, snapshot }: State): Iterable<Step<State>> {
  const evicted = { ...store, isEvicted: true }
  yield step('a snapshot is taken', { snapshot: store })
  if (snapshot !== null) yield step('the store goes back to the snapshot', { store: snapshot })
  yield step('another replica evicts the session', { store: evicted })
  yield step('the store is resumed', { store: { ...evicted, floor: RESUMED_FLOOR } })
}

function* commitSteps(state: State, defect?: RollbackDefect): Iterable<Step<State>> {
  const { store, sent, acknowledged } = state
  const isBehind = store.number < acknowledged
  if (store.isEvicted) {
    if (defect === 'unacknowledged-commit-is-a-loss' && store.number > acknowledged)
      yield halt(state)
    else if (!isBehind || defect === 'eviction-hides-loss') yield rejoin(state)
    else yield step('the replica learns of an eviction at an earlier commit', { mode: 'suspects' })
  } else if (isBehind) yield halt(state)
  else if (sent < COMMITS) {
    const number = sent + 1
    const mark = KNOWN_FLOOR + number
    const applied = { store: { ...store, number, mark }, sent: number }
    yield step(`a raise to ${mark} is applied, but times out`, applied)
    yield step(`a write of ${mark} begins`, { ...applied, acknowledged: number, begun: mark })
  }
}

function inspect(state: State, defect?: RollbackDefect): Step<State> {
  const known = defect === 'any-floor-is-a-resume' ? 0 : KNOWN_FLOOR
  return state.store.floor > known && defect !== 'resume-is-a-loss' ? rejoin(state) : halt(state)
}

function rejoin(state: State): Step<State> {
  const violation = lacksMark(state) ? `a token below ${state.begun} can pass` : undefined
  return { ...step('the replica opens a new session', { mode: 'rejoined' }), violation }
}

function halt(state: State): Step<State> {
  const violation = lacksMark(state) ? undefined : 'no stale token could pass'
  return { ...step('the replica halts the store', { mode: 'halted' }), violation }
}

function lacksMark({ store, begun }: State): boolean {
  return Math.max(store.mark, store.floor) < begun
}

function step(label: string, changes: Partial<State>): Step<State> {
  return { label, apply: (next) => void Object.assign(next, changes) }
}
