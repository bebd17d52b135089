/** Advice about writes that may never end by themselves. */
import type { Command } from '../../base/command.ts'
import { nameRequest } from '../findings/wording.ts'
import { inSequence, type Advice } from '../remedies/advice.ts'
import type { ScopeView, WriteView } from '../views.ts'
import { command, readable } from '../words.ts'

export function unblockCommand(scope: string): Command {
  return { name: 'unblock', rest: `--yes ${command('unblock', scope).rest}` }
}

/** Empty unless the response to one of these writes has begun. */
export function adviseOnResponding({ scope }: ScopeView, writes: readonly WriteView[]): Advice[] {
  const write = writes.find(({ isResponding }) => isResponding === true)
  if (write === undefined) return []
  return inSequence([
    {
      text: `If ${nameRequest(write)} only reads, as a watch does, ${PASS_IT}. Its present route then waits for its open writes, in all scopes.`,
      why: 'Its response has begun, and may never end. A higher responseTimeout would lengthen the block.',
    },
    adviseUnblock(scope, 'Then end the wait.'),
  ])
}

/** The same for the first of these scopes that has such a write among those that `counts` selects. */
export function adviseOnFirstResponding(
  views: readonly ScopeView[],
  counts: (write: WriteView) => boolean = () => true,
): Advice[] | undefined {
  return views
    .map((view) => adviseOnResponding(view, view.writes.filter(counts)))
    .find((steps) => steps.length > 0)
}

/** A change of the routes waits for the writes of all scopes. */
export function adviseOnDraining(views: readonly ScopeView[]): Advice[] {
  return views
    .flatMap(({ scope, writes }) => {
      const write = writes.find(({ isResponding, isOverdue }) => isResponding ?? isOverdue)
      if (write === undefined) return []
      return adviseUnblock(
        scope,
        `If ${nameRequest(write)} never ends, end the wait in ${readable(scope)}.`,
      )
    })
    .slice(0, MOST_ADVISED)
}

const MOST_ADVISED = 3

export const PASS_IT = 'put a route for it with mode: pass before the others, and reload'

export function adviseUnblock(scope: string, lead: string): Advice {
  return {
    text: `${lead} If the API or its database still works on a write, that can then overwrite a newer one.`,
    command: unblockCommand(scope),
  }
}
