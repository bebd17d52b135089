/**
 * A replica that stops, and returns to a store that may have gone back, or may belong to somebody else. Its history may
 * report a loss at any time, rightly or not. The properties: the replica halts no store but its own, and that only if it
 * has lost a commit. And it halts its own store if that lacks the last commit that the replica has saved.
 */
import type { Model, Step } from './explore.ts'

export const RESTART_DEFECTS = [
  'history-alone-halts',
  'any-store-is-its-own',
  'only-listed-sessions',
] as const

export type RestartDefect = (typeof RESTART_DEFECTS)[number]

const COMMITS = 3

interface Store {
  /** The number of the session's last commit. 0 if the store has no record of the session. */
  readonly number: number
  readonly isEvicted: boolean
  /** A resume replaces the sealing key, and another store has its own. */
  readonly key: 'first' | 'resumed' | 'foreign'
}

interface State {
  store: Store
  snapshot: Store
  mode: 'commits' | 'stopped' | 'returned'
  acknowledged: number
  /** The commit that the data directory has. A crash loses the last ones. */
  saved: number
}

export function restartModel(defect?: RestartDefect): Model<State> {
  const store: Store = { number: 0, isEvicted: false, key: 'first' }
  return {
    initial: { store, snapshot: store, mode: 'commits', acknowledged: 0, saved: 0 },
    copy: (state) => ({ ...state }),
    *steps(state) {
      if (state.mode === 'returned') return
      yield step('a snapshot is taken', { snapshot: state.store })
      yield* state.mode === 'commits' ? runningSteps(state) : stoppedSteps(state, defect)
    },
  }
}

function* runningSteps({ store, acknowledged }: State): Iterable<Step<State>> {
  yield step('the replica saves its last commit', { saved: acknowledged })
  yield step('the replica stops', { mode: 'stopped' })
  if (store.number === COMMITS) return
  const number = store.number + 1
  const applied = { store: { ...store, number } }
  yield step(`commit ${number} is applied, but times out`, applied)
  yield step(`commit ${number} is acknowledged`, { ...applied, acknowledged: number })
}

function* stoppedSteps(state: State, defect?: RestartDefect): Iterable<Step<State>> {
  const { store, snapshot, acknowledged, saved } = state
  const evicted = { ...store, isEvicted: store.number > 0 }
  yield step('another replica evicts the session', { store: evicted })
  yield step('the store goes back to the snapshot', { store: snapshot })
  yield step('the store is resumed', { store: { ...evicted, key: 'resumed' } })
  yield step('the setting is mistyped', { store: { number: 0, isEvicted: false, key: 'foreign' } })

  const isOwn = store.key === 'first'
  const violation = halts(state, defect)
    ? !(isOwn && store.number < acknowledged) && 'it halts a store that has lost nothing'
    : isOwn && store.number < saved && 'other replicas go on with a store that has gone back'
  const returned = step('the replica returns, and its history shows a loss', { mode: 'returned' })
  yield { ...returned, violation: violation === false ? undefined : violation }
}

function halts({ store, saved }: State, defect?: RestartDefect): boolean {
  if (defect === 'history-alone-halts') return true
  if (store.key !== 'first' && defect !== 'any-store-is-its-own') return false
  const isListed = store.number > 0 && !store.isEvicted
  return store.number < saved && (isListed || defect !== 'only-listed-sessions')
}

function step(label: string, changes: Partial<State>): Step<State> {
  return { label, apply: (next) => void Object.assign(next, changes) }
}
