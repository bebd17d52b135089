import { maxBy } from '../../base/lists.ts'
import { nameRequest } from '../findings/wording.ts'
import type { WriteView } from '../views.ts'
import { counted, timeLeft } from '../words.ts'

/** A sentence about the overdue ones of these writes, with their latest end. Empty if there are none. */
export function describeOverdue(writes: readonly WriteView[], now: number): string[] {
  const overdue = writes.flatMap(({ isOverdue, endsBy, settleMs = 0, ...write }) =>
    isOverdue === true && endsBy !== undefined
      ? { write, endsAt: Date.parse(endsBy) + settleMs }
      : [],
  )
  const last = maxBy(overdue, ({ endsAt }) => endsAt)
  if (last === undefined) return []
  const which =
    overdue.length === 1
      ? `${nameRequest(last.write)} has`
      : `${nameRequest(last.write)} and ${counted(overdue.length - 1, 'other write')} have`
  return [
    `${which} outlasted responseTimeout, so new owners wait until the API is done, for at most another ${timeLeft(last.endsAt, now)}.`,
  ]
}
