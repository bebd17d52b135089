/** `fencing-proxy scopes`. Pure. */
import type { ScopeRow } from '../../explain/views.ts'
import { ownerName, type Situation } from '../../explain/scope/situation.ts'
import { unansweredSince } from '../../explain/scope/urgency.ts'
import { afterStatus } from '../../explain/scope/verdict.ts'
import { ago, ahead, duration } from '../../explain/words.ts'
import { table, type Screen } from './layout.ts'

/** Returns a formatter for successive pages. */
export function scopeTable(screen: Screen): (rows: readonly ScopeRow[], now: number) => string {
  const layOut = table(
    [
      { title: 'SCOPE', atLeast: 12 },
      { title: 'MARK', align: 'right' },
      { title: 'RAISED', spare: 2 },
      { title: 'HOLDER', atLeast: 8, spare: 1 },
      { title: 'LEASE ENDS', spare: 4 },
      { title: 'IN FLIGHT', align: 'right', spare: 3 },
      { title: 'WAITING', align: 'right' },
    ],
    screen,
  )
  return (rows, now) =>
    layOut(
      rows.map((row) => [
        row.scope,
        row.mark,
        ago(row.raisedAt, now),
        row.done ? `done by ${row.holder}` : (row.holder ?? NOBODY),
        ahead(row.leasedUntil, now) || NOBODY,
        String(row.inFlight),
        row.waiting === 0 ? '0' : { text: String(row.waiting), is: 'wait' },
      ]),
    )
}

const NOBODY = '-'

/** Who waits, for how long, and for whom. Each of `scopes` must have a waiting client. */
export function stuckTable(scopes: readonly Situation[], screen: Screen): string {
  const layOut = table(
    [
      { title: 'SCOPE', atLeast: 12 },
      { title: 'WAITS', atLeast: 8 },
      { title: 'FOR' },
      { title: 'BEHIND', atLeast: 8 },
      { title: 'REASON', atLeast: 16, spare: 1 },
    ],
    screen,
  )
  return layOut(
    scopes.map((situation) => {
      const { view, waiting, now } = situation
      const [first] = waiting
      const more = waiting.length > 1 ? ` +${waiting.length - 1}` : ''
      const [behind, reason] = obstacleOf(situation)
      return [
        { text: view.scope, is: 'strong' },
        { text: (first?.who ?? NOBODY) + more, is: 'wait' },
        duration(now - (first?.since ?? now)),
        behind,
        reason,
      ]
    }),
  )
}

/** The blocking client, and the reason. */
function obstacleOf(situation: Situation): [string, string] {
  const { blocker, now } = situation
  switch (blocker?.is) {
    case 'writes': {
      const [write] = blocker.writes
      const state = unansweredSince(write) === undefined ? 'still open' : 'no response yet'
      return [ownerName(situation, write.token), `${write.method} ${write.path}, ${state}`]
    }
    case 'settling': {
      const { token, cause, unblockedBy } = blocker
      const reason = `may still take effect${afterStatus(cause)}, for ${duration(unblockedBy - now)}`
      if (token !== undefined) return [ownerName(situation, token), reason]
      return [NOBODY, `writes of an earlier run or a silent replica ${reason}`]
    }
    case 'other scope':
      return [NOBODY, `older writes in ${blocker.scope}`]
    case 'unseen':
      return [NOBODY, 'older writes, at another replica or from before a restart']
    case 'lease': {
      const { holder, done, until } = blocker.lease
      return [holder, `its ${done ? 'done record' : 'lease'} ends ${ahead(until, now)}`]
    }
    case undefined:
      return [NOBODY, '']
    default:
      return blocker satisfies never
  }
}
