/** The guarantee, as the upstream sees it. It knows nothing of the protocol. */
import { at, openTokens, SETTLE, type Replica, type State } from './state.ts'

/** Why a write of `token` must not begin now; undefined if it may. */
export function violationToBegin(state: State, token: number): string | undefined {
  if (state.begun > token) return `${state.begun} has begun already`
  for (let older = 1; older < token; older++) {
    if (at(state.orphaned, older) > 0) return `an aborted write of ${older} may still take effect`
    // What a paused replica sent more than SETTLE ago has taken effect, or never will.
    const isOpen = state.replicas.some(({ open }) => (open[older] ?? SETTLE) < SETTLE)
    if (isOpen) return `a write of ${older} is in flight`
  }
  return undefined
}

/** Why the replica must not send more of its open writes; undefined if it may. */
export function violationToContinue({ begun }: State, replica: Replica): string | undefined {
  const stale = openTokens(replica).find((token) => token < begun)
  return stale === undefined ? undefined : `more of ${stale} is sent after ${begun} has begun`
}

/** The exchanges end, but the upstream may still apply the writes. */
export function abort(state: State, replica: Replica, tokens = openTokens(replica)): void {
  for (const token of tokens) {
    state.orphaned[token] = Math.max(at(state.orphaned, token), SETTLE - (replica.open[token] ?? 0))
    replica.open[token] = null
    replica.settling[token] = SETTLE
  }
}
