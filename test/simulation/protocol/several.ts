/**
 * Writes in several scopes: two scopes, two replicas, and a few writes that may arrive at either. Each
 * mark rises in its own commit. No wait times out, so a deadlock shows as a write that never ends.
 *
 * Sessions never expire here. They protect presences whatever scope these are in, and `protocol.ts`
 * checks that.
 */
import type { Model, Step } from './explore.ts'
import { at } from './state.ts'

/** Each removes one rule. */
export type SeveralDefect =
  | 'enter-scope-by-scope'
  | 'no-second-comparison'
  | 'leave-while-waiting'
  | 'wake-ups-of-one-scope'
  | 'settle-in-one-scope'

/** The token of a write in each scope; 0 if it does not write there. */
export type Tokens = readonly [number, number]

interface Write {
  readonly tokens: Tokens
  replica: number
  phase: 'unborn' | 'waiting' | 'sending' | 'settling' | 'ended'
  /** By scope. Only defects pass one scope before the others. */
  parts: ('undecided' | 'admitted' | 'passed')[]
}

/** One scope at one replica. */
interface View {
  /** In the store; 0 if there is none. */
  presence: number
  knownMark: number
  isClear: boolean
  /** The response to a raise, on its way. */
  response: { readonly token: number; readonly mark: number; readonly hasOlder: boolean } | null
}

interface State {
  marks: number[]
  /** By scope: the newest token of which the upstream has received anything. */
  begun: number[]
  /** By replica and scope. */
  views: View[][]
  writes: Write[]
}

type Steps = Iterable<Step<State>>

const BOTH = [0, 1]

export function severalModel(writes: readonly Tokens[], defect?: SeveralDefect): Model<State> {
  const view: View = { presence: 0, knownMark: 0, isClear: false, response: null }
  return {
    initial: {
      marks: [0, 0],
      begun: [0, 0],
      views: BOTH.map(() => [view, view]),
      writes: writes.map((tokens) => outside(tokens, 'unborn')),
    },
    copy: (state) => ({
      marks: [...state.marks],
      begun: [...state.begun],
      views: state.views.map((views) => views.map((each) => ({ ...each }))),
      writes: state.writes.map((write) => ({ ...write, parts: [...write.parts] })),
    }),
    *steps(state) {
      for (const id of state.writes.keys()) yield* writeSteps(state, id, defect)
      for (const replica of BOTH)
        for (const scope of BOTH) yield* scopeSteps(state, replica, scope, defect)
    },
    progress: {
      isRequired: () => true,
      isDone: (state) => state.writes.every(({ phase }) => phase === 'ended'),
    },
  }
}

function* writeSteps(state: State, id: number, defect?: SeveralDefect): Steps {
  const write = at(state.writes, id)
  const { tokens, phase, parts } = write
  const step = (label: string, change: (me: Write, next: State) => void): Step<State> => ({
    label: `write (${tokens.join(', ')}) ${label}`,
    apply: (next) => change(at(next.writes, id), next),
  })
  if (phase === 'unborn') {
    // The replicas are alike, so the first write needs only one of them.
    for (const replica of id === 0 ? [0] : BOTH) {
      yield step(`arrives at replica ${replica}`, (me) =>
        Object.assign(me, { replica, phase: 'waiting' }),
      )
    }
  }
  if (phase === 'sending') yield step('loses its outcome', (me) => (me.phase = 'settling'))
  if (phase === 'sending' || phase === 'settling') yield step('ends', end)
  if (phase !== 'waiting') return

  const left = scopesOf(write).filter((scope) => parts[scope] !== 'passed')
  const viewOf = (scope: number) => at(at(state.views, write.replica), scope)
  const isStale = (scope: number) => at(tokens, scope) < viewOf(scope).knownMark
  const isFree = (scope: number) =>
    parts[scope] === 'admitted' &&
    !isStale(scope) &&
    (viewOf(scope).isClear || viewOf(scope).presence === 0) &&
    Math.min(...blocking(state, write.replica, scope, defect)) >= at(tokens, scope)

  if (left.some(isStale)) yield step('is refused', end)
  if (defect === 'enter-scope-by-scope' || defect === 'no-second-comparison') {
    for (const scope of left.filter(isFree))
      yield step(`passes scope ${scope}`, (me) => (me.parts[scope] = 'passed'))
  }
  if (!left.every(isFree)) return
  const begin = step('begins', (me, next) => {
    me.phase = 'sending'
    for (const scope of scopesOf(me)) next.begun[scope] = at(tokens, scope)
  })
  yield { ...begin, violation: violationToBegin(state, write) }
}

function* scopeSteps(state: State, replica: number, scope: number, defect?: SeveralDefect): Steps {
  const { presence, knownMark, isClear, response } = at(at(state.views, replica), scope)
  const step = (label: string, change: (me: View, next: State) => void): Step<State> => ({
    label: `replica ${replica} ${label} in scope ${scope}`,
    apply: (next) => change(at(at(next.views, replica), scope), next),
  })
  const waiting = ({ writes }: State, part: Write['parts'][number]) =>
    writes.filter(
      (write) =>
        write.phase === 'waiting' && write.replica === replica && write.parts[scope] === part,
    )
  const currentTokens = (part: Write['parts'][number]) =>
    waiting(state, part)
      .map(({ tokens }) => at(tokens, scope))
      .filter((token) => token >= Math.max(1, knownMark))
  const admit = (me: View, next: State) => {
    for (const write of waiting(next, 'undecided'))
      if (write.tokens[scope] === me.knownMark) write.parts[scope] = 'admitted'
  }

  if (response !== null) {
    const { token, mark, hasOlder } = response
    yield step(`learns of mark ${mark}`, (me, next) => {
      me.response = null
      me.knownMark = mark
      me.isClear = token === mark && !hasOlder
      if (token === mark) admit(me, next)
    })
    return
  }

  const admitted = currentTokens('admitted')
  const held = defect === 'leave-while-waiting' ? [] : admitted
  const oldest = Math.min(...blocking(state, replica, scope, defect), ...held)
  const other = at(at(state.views, 1 - replica), scope).presence
  const isBehind = (token: number) => other > 0 && other < token
  const raise = (token: number) =>
    step(`raises to ${token}`, (me, next) => {
      const mark = Math.max(at(next.marks, scope), token)
      next.marks[scope] = mark
      if (token === mark) me.presence = Math.min(oldest, token)
      me.response = { token, mark, hasOlder: isBehind(token) }
    })

  for (const token of new Set(currentTokens('undecided')))
    yield token === knownMark && isClear ? step(`admits ${token}`, admit) : raise(token)
  if (presence === 0) return
  const hasWakeUps = defect !== 'wake-ups-of-one-scope' || scope === 0
  const isWoken = hasWakeUps && admitted.length > 0 && !isClear && !isBehind(knownMark)
  if (isWoken || (presence < knownMark && oldest === knownMark)) yield raise(knownMark)
  const mark = at(state.marks, scope)
  if (mark > knownMark)
    yield step('learns that it is wanted', (me) =>
      Object.assign(me, { knownMark: mark, isClear: false }),
    )
  if (oldest === Infinity)
    yield step('leaves', (me) => Object.assign(me, { presence: 0, isClear: false }))
}

/** The tokens for which a replica keeps newer writes waiting. */
function blocking(state: State, replica: number, scope: number, defect?: SeveralDefect): number[] {
  const blocks = (write: Write) =>
    write.phase === 'sending' ||
    (write.phase === 'settling' &&
      (defect !== 'settle-in-one-scope' || scope === scopesOf(write)[0])) ||
    (write.parts[scope] === 'passed' && defect === 'enter-scope-by-scope')
  return state.writes
    .filter((write) => write.replica === replica && at(write.tokens, scope) > 0 && blocks(write))
    .map(({ tokens }) => at(tokens, scope))
}

/** The guarantee, as the upstream sees it. */
function violationToBegin({ begun, writes }: State, write: Write): string | undefined {
  for (const scope of scopesOf(write)) {
    const token = at(write.tokens, scope)
    if (at(begun, scope) > token) return `${at(begun, scope)} has begun already in scope ${scope}`
    for (const { phase, tokens } of writes) {
      const older = at(tokens, scope)
      if ((phase === 'sending' || phase === 'settling') && older > 0 && older < token)
        return `a write of ${older} may still take effect in scope ${scope}`
    }
  }
  return undefined
}

function scopesOf({ tokens }: Write): number[] {
  return BOTH.filter((scope) => at(tokens, scope) > 0)
}

function outside(tokens: Tokens, phase: 'unborn' | 'ended'): Write {
  return { tokens, replica: 0, phase, parts: ['undecided', 'undecided'] }
}

function end(write: Write): void {
  Object.assign(write, outside(write.tokens, 'ended'))
}
