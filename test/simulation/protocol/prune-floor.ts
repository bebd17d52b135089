/**
 * How `prune --below` chooses its floor, as a model of a whole store. `prune.ts` shows that no floor lets a stale
 * write land. This model checks that the floor locks no owner out. Workers lock and write during both passes, and the
 * operator may give any token.
 *
 * The properties:
 * - While every token that the operator gave was right, no owner is refused.
 * - With a counter for each scope, no owner is refused, whatever the operator gave.
 * - The floor never rises to a token that was used within the period. With one counter, it also stays below
 *   the tokens that the source gave within the period, whose owners may have yet to write.
 * - One prune raises the floor at most once.
 *
 * A deletion and the look at the histories before it are one step here. In the program, a write between the two
 * keeps its own mark through its presence.
 */
import type { Model, Step } from './explore.ts'
import { at } from './state.ts'

export const FLOOR_DEFECTS = [
  'floor-ignores-operator',
  'floor-ignores-histories',
  'floor-ignores-risen-marks',
  'floor-ignores-later-writes',
  'floor-without-first-mark',
  'floor-above-old-marks',
  'floor-rises-with-each-batch',
] as const

export type FloorDefect = (typeof FLOOR_DEFECTS)[number]

const SCOPES = 3
const TOKENS = 3

/** Above every token. */
const NO_LIMIT = TOKENS + 1

/** 0 stands for no token. */
interface State {
  /** Null until the first step has chosen the source. */
  counters: 'one' | 'each' | null
  /** The last token that the source gave, in any scope. */
  last: number
  /** Its last token before the period. */
  lastBefore: number
  scopes: Scope[]
  floor: number
  /** The lowest token that was used within the period, as far as the histories or the marks can show it. */
  used: number
  /** The lowest token in the histories, within the period. */
  recorded: number
  hasFirstMark: boolean
  wasOperatorRight: boolean
  prune: Prune | null
}

interface Scope {
  mark: number
  /** Whether the mark rose within the period. */
  isRecent: boolean
  /** The token of the lock's holder. */
  owner: number
}

interface Prune {
  /** Counts the scopes of the first pass, and then those of the second. */
  position: number
  /** The floor stays below this token. */
  limit: number
  highestOld: number
  hasRaised: boolean
}

export function floorModel(defect?: FloorDefect): Model<State> {
  return {
    initial: {
      counters: null,
      last: 0,
      lastBefore: 0,
      scopes: Array.from({ length: SCOPES }, () => ({ mark: 0, isRecent: false, owner: 0 })),
      floor: 0,
      used: NO_LIMIT,
      recorded: NO_LIMIT,
      hasFirstMark: false,
      wasOperatorRight: true,
      prune: null,
    },
    copy: (state) => ({
      ...state,
      scopes: state.scopes.map((scope) => ({ ...scope })),
      prune: state.prune && { ...state.prune },
    }),
    steps(state) {
      if (state.counters === null) {
        return [
          step('the source has one counter', { counters: 'one' }),
          step('the source has a counter for each scope', { counters: 'each' }),
        ]
      }
      const workers = state.scopes.flatMap((_, id) => [...workerSteps(state, id)])
      if (state.prune !== null) return [...workers, passStep(state, state.prune, defect)]
      return [...workers, ...historySteps(state), ...operatorSteps(state, defect)]
    },
  }
}

function step(label: string, change: Partial<State>): Step<State> {
  return { label, apply: (next) => void Object.assign(next, change) }
}

function* workerSteps(state: State, id: number): Iterable<Step<State>> {
  const { counters, last, floor, wasOperatorRight } = state
  const { mark, owner } = at(state.scopes, id)
  // With a counter for each scope, an owner that never wrote leaves its token to the next.
  const token = (counters === 'one' ? last : mark) + 1
  if (token <= TOKENS) {
    yield {
      label: `scope ${id} is locked with ${token}`,
      apply(next) {
        at(next.scopes, id).owner = token
        if (counters === 'one') next.last = token
      },
    }
  }
  if (owner === 0) return
  yield { label: `scope ${id} is unlocked`, apply: (next) => void (at(next.scopes, id).owner = 0) }

  if (mark === 0 && owner <= floor) {
    const violation = wasOperatorRight || counters === 'each' ? 'it is the owner' : undefined
    yield { ...step(`the floor refuses ${owner} in scope ${id}`, {}), violation }
    return
  }
  yield {
    label: `${owner} writes in scope ${id}`,
    apply(next) {
      if (owner > mark) Object.assign(at(next.scopes, id), { mark: owner, isRecent: true })
      next.hasFirstMark ||= mark === 0
      next.used = Math.min(next.used, owner)
      next.recorded = Math.min(next.recorded, owner)
    },
  }
}

function* historySteps({ last, scopes }: State): Iterable<Step<State>> {
  const empty = { recorded: NO_LIMIT, hasFirstMark: false }
  const risen = scopes.filter(({ isRecent }) => isRecent).map(({ mark }) => mark)
  yield step('the histories are lost', { ...empty, used: Math.min(NO_LIMIT, ...risen) })
  const aged = scopes.map((scope) => ({ ...scope, isRecent: false }))
  yield step('the period passes', { ...empty, used: NO_LIMIT, lastBefore: last, scopes: aged })
}

function* operatorSteps(state: State, defect?: FloorDefect): Iterable<Step<State>> {
  const { last, scopes, recorded, hasFirstMark, wasOperatorRight } = state
  if (!hasFirstMark && defect !== 'floor-without-first-mark') return
  const owners = scopes.map(({ owner }) => owner).filter((owner) => owner !== 0)
  for (let below = 1; below <= NO_LIMIT; below++) {
    const limit = Math.min(
      defect === 'floor-ignores-operator' ? NO_LIMIT : below,
      defect === 'floor-ignores-histories' ? NO_LIMIT : recorded,
    )
    yield step(`a prune below ${below} begins`, {
      wasOperatorRight: wasOperatorRight && below <= Math.min(last + 1, ...owners),
      prune: { position: 0, limit, highestOld: 0, hasRaised: false },
    })
  }
}

function passStep(state: State, prune: Prune, defect?: FloorDefect): Step<State> {
  if (prune.position === 2 * SCOPES) return step('the prune ends', { prune: null })
  return prune.position < SCOPES ? readStep(state, prune, defect) : deleteStep(state, prune, defect)
}

function readStep({ scopes }: State, prune: Prune, defect?: FloorDefect): Step<State> {
  const { mark, isRecent } = at(scopes, prune.position)
  const next = { ...prune, position: prune.position + 1 }
  if (!isRecent && mark < prune.limit) next.highestOld = Math.max(prune.highestOld, mark)
  if (isRecent && defect !== 'floor-ignores-risen-marks') next.limit = Math.min(prune.limit, mark)
  return step(`the first pass reads scope ${prune.position}`, { prune: next })
}

function deleteStep(state: State, prune: Prune, defect?: FloorDefect): Step<State> {
  const id = prune.position - SCOPES
  const { mark, isRecent } = at(state.scopes, id)
  const looksAgain = defect !== 'floor-ignores-histories' && defect !== 'floor-ignores-later-writes'
  const limit = Math.min(prune.limit, looksAgain ? state.recorded : NO_LIMIT)
  const chosen = Math.min(
    limit - 1,
    defect === 'floor-above-old-marks' ? NO_LIMIT : prune.highestOld,
  )
  const next = { ...prune, limit, position: prune.position + 1 }
  if (mark === 0 || isRecent || mark > chosen) return step(`scope ${id} is kept`, { prune: next })

  const floor = Math.max(state.floor, defect === 'floor-rises-with-each-batch' ? mark : chosen)
  const rises = floor > state.floor
  const scopes = state.scopes.with(id, { ...at(state.scopes, id), mark: 0 })
  const change = { floor, scopes, prune: { ...next, hasRaised: prune.hasRaised || rises } }
  return {
    ...step(`mark ${mark} of scope ${id} is pruned, with the floor ${floor}`, change),
    violation: rises && state.counters === 'one' ? judgeRise(state, prune, floor) : undefined,
  }
}

function judgeRise({ used, lastBefore }: State, prune: Prune, floor: number): string | undefined {
  if (floor >= used) return `${used} was used within the period`
  if (floor > lastBefore) return `the owner of ${floor} may have yet to write`
  return prune.hasRaised ? 'this prune has raised it before' : undefined
}
