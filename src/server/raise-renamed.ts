/** Raises renamed scopes to the marks of their old scopes, and reports that. */
import type { Conditions } from '../model/conditions.ts'
import { unique } from '../base/lists.ts'
import { formatToken, parseToken, type Token } from '../model/token.ts'
import type { Fence } from '../core/fence/fence.ts'
import { parseRename, raisedByRename } from '../core/store/metadata.ts'
import { batches } from '../core/store/pages.ts'
import type { MarkRow, Store } from '../core/store/store.ts'
import { findTooLow, READS_AT_ONCE } from '../evidence/marks/low-marks.ts'
import type { MarkedRename, Rename } from '../evidence/routes/rename.ts'

export interface RaiseDependencies {
  readonly store: Store
  readonly fence: Fence
  readonly conditions: Conditions
}

type Target = MarkedRename & { readonly scope: string }

/** How many scopes are raised at a time, so that the commits of other routes are not delayed. */
const RAISES_AT_ONCE = 100

const IF_LOCKED_OUT =
  'If a current owner now gets 409, because its lock has a counter of its own, move it to a new generation; see "Changing scope names" in the manual'

/**
 * Returns the renames whose old scope has a mark. Rejects with a `StoreError`, and can then be
 * called again. After `signal`, it raises no further scope. `change` identifies the change of the
 * routes, and is the same at every replica.
 */
export async function raiseRenamed(
  dependencies: RaiseDependencies,
  renames: readonly Rename[],
  change: string,
  signal: AbortSignal,
): Promise<MarkedRename[]> {
  const { store, conditions } = dependencies
  const marked = await readOldMarks(store, renames, change)
  const low = await findTooLow(store, targetsOf(marked))
  const raised: Target[] = []
  const raiseOne = async ({ stored, ...target }: (typeof low)[number]) => {
    const was = markBefore(change, stored)
    const by = raisedByRename(change, was === undefined ? undefined : formatToken(was))
    if (!signal.aborted && (await raise(dependencies, target, by))) raised.push(target)
  }
  try {
    for (const batch of batches(low, RAISES_AT_ONCE)) await Promise.all(batch.map(raiseOne))
  } finally {
    report(conditions, raised)
  }
  return marked
}

/**
 * One change can give a route the name that another route had. The mark that this name receives
 * then must not be passed on.
 */
function markBefore(change: string, row: MarkRow | undefined): Token | undefined {
  const raised = parseRename(row?.raisedBy, change)
  return raised === undefined ? row?.mark : parseToken(raised.was ?? '')
}

async function readOldMarks(
  store: Store,
  renames: readonly Rename[],
  change: string,
): Promise<MarkedRename[]> {
  const marks = new Map<string, Token | undefined>()
  const read = async (scope: string) =>
    marks.set(scope, markBefore(change, await store.read(scope)))
  for (const batch of batches(unique(renames.map(({ from }) => from)), READS_AT_ONCE))
    await Promise.all(batch.map(read))
  // If a prune has deleted the old mark, its floor applies instead.
  return renames.flatMap((rename) => {
    const token = marks.get(rename.from)
    return token === undefined ? [] : { ...rename, token }
  })
}

/** The known new scopes. If several old scopes merge into one, the highest mark counts. */
function targetsOf(marked: readonly MarkedRename[]): Target[] {
  const targets = new Map<string, Target>()
  for (const rename of marked) {
    const { to: scope, token } = rename
    if (scope !== undefined && token > (targets.get(scope)?.token ?? -1n))
      targets.set(scope, { ...rename, scope })
  }
  return [...targets.values()]
}

/** Returns false if the mark was already as high, because another replica was faster. */
async function raise(
  { fence, conditions }: RaiseDependencies,
  { scope, token, from: oldScope, route }: Target,
  by: string,
): Promise<boolean> {
  const { token: mark, from } = await fence.raise(scope, token, by)
  if (mark !== token || from === token) return false
  conditions.log.info(
    {
      event: 'raised_by_rename',
      route: route.label,
      scope,
      oldScope,
      from: from === undefined ? undefined : formatToken(from),
      to: formatToken(token),
    },
    'a renamed scope was raised to the mark of its old scope',
  )
  return true
}

function report(conditions: Conditions, raised: readonly Target[]): void {
  const [first] = raised
  if (first === undefined) return
  const { scope, token, from } = first
  const count = raised.length
  const others = count === 1 ? '' : ` ${count} scopes were raised in this way.`
  const cause = `the routes have changed, so the proxy has raised ${scope} to ${formatToken(token)}, the mark of ${from}.${others}`
  const line = { event: 'scopes_raised', count }
  conditions.raise('scopesRaised', line, `${cause} ${IF_LOCKED_OUT}`, { cause })
}
