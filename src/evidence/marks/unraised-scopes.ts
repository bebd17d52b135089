/**
 * Reports the renames after which the proxy cannot raise the new scopes, because their names come
 * from a header or the query. The history keeps neither.
 */
import { commandLine } from '../../base/command.ts'
import * as z from 'zod'
import { ALREADY_LOGGED, type Conditions } from '../../model/conditions.ts'
import { NIGHTLY_MS } from '../../base/duration.ts'
import { groupBy } from '../../base/lists.ts'
import { formatToken, highest, parseToken } from '../../model/token.ts'
import type { Config } from '../../config/config.ts'
import type { LeasableScopes } from '../../core/routing/leasable.ts'
import { ignoreStoreError, type Store } from '../../core/store/store.ts'
import { HistoryError, type History } from '../history/history.ts'
import type { MarkedRename } from '../routes/rename.ts'
import { COMPARED_SCOPES, OF_MARKS } from './low-marks.ts'

/** A route with such a rename, and the highest of its old marks. */
export const UNRAISED = z.object({
  route: z.string(),
  /** The route's new `scope`. */
  template: z.string().optional(),
  from: z.string(),
  token: z.string(),
  /** In ms since 1970. */
  at: z.int().min(0),
})

export type Unraised = z.infer<typeof UNRAISED>

export function listUnraised(renames: readonly MarkedRename[], at: number): Unraised[] {
  const unknown = renames.filter(({ to }) => to === undefined)
  return groupBy(unknown, ({ route }) => route).map((ofRoute) => {
    const { route, from, token } = ofRoute.reduce((a, b) => (b.token > a.token ? b : a))
    return { route: route.label, template: route.config.scope, from, token: formatToken(token), at }
  })
}

/** Whether the rename is recent, and has not been undone. */
export function stillApplies({ route, template, at }: Unraised, config: Config, now: number) {
  const isInUse = config.routes.some(({ path, scope }) => path === route && scope === template)
  return isInUse && now - at < NIGHTLY_MS
}

interface Dependencies {
  readonly store: Store
  readonly history: History
  readonly conditions: Conditions
  readonly scopes: LeasableScopes
}

/** Raises and clears the condition `scopesRenamed`. */
export class UnraisedScopes {
  readonly #dependencies: Dependencies
  #open: readonly Unraised[] = []

  constructor(dependencies: Dependencies) {
    this.#dependencies = dependencies
    dependencies.conditions.addCheck(() =>
      this.#check().catch((error: unknown) => {
        if (!(error instanceof HistoryError)) ignoreStoreError(error)
      }),
    )
  }

  /** Replaces the reported renames. */
  report(unraised: readonly Unraised[]): void {
    const { conditions } = this.#dependencies
    const [first] = unraised
    const isLogged = first !== undefined && this.#open.includes(first)
    this.#open = unraised
    if (first === undefined) {
      conditions.clear('scopesRenamed')
      return
    }
    conditions.raise(
      'scopesRenamed',
      { event: 'scopes_renamed', routes: unraised.map(({ route }) => route) },
      `these routes have new scopes that depend on a header or the query, so the proxy cannot raise them, and stale tokens can pass again; "${commandLine({ name: 'status' }, conditions.place)}" says what to do`,
      {
        cause: `the route ${first.route} has new scopes that depend on the query or on a header, such as the Destination of a MOVE, which the history does not keep. So the proxy cannot raise them, and tokens below ${first.token}, the mark of ${first.from}, can pass`,
        since: first.at,
        ...(isLogged && { write: ALREADY_LOGGED }),
      },
    )
  }

  async #check(): Promise<void> {
    for (const one of this.#open) {
      const hasEnded = Date.now() - one.at >= NIGHTLY_MS || (await this.#isRaised(one))
      if (hasEnded) this.report(this.#open.filter((other) => other !== one))
    }
  }

  /**
   * In place of the new scope's mark, this uses the route's highest mark since the rename, or the
   * floor of a resume if that is higher.
   */
  async #isRaised({ route, token, at }: Unraised): Promise<boolean> {
    const { store, history, scopes } = this.#dependencies
    const { floor } = await store.maintenance.status()
    const later = await history.find({ events: OF_MARKS, since: at, limit: COMPARED_SCOPES })
    const marks = later
      .filter(({ scope = '' }) => scopes.someRouteOf(scope, (label) => label === route))
      .map((entry) => parseToken(entry.token ?? ''))
    const mark = highest(floor, ...marks)
    return mark !== undefined && mark >= (parseToken(token) ?? mark)
  }
}
