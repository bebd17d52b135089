/** Warns of routes that are valid, but probably not what the user meant. Pure. */
import { groupBy, groupsByKey } from '../../base/lists.ts'
import { keepWaitsOf } from '../../model/settle-advice.ts'
import { coversMethods, type Config } from '../../config/config.ts'
import { configWarnings } from '../../config/warnings.ts'
import { declaredWarnings } from './declared-warnings.ts'
import type { Routes } from '../../core/routing/route.ts'
import type { CompiledRoute } from '../../core/routing/scope.ts'
import { ANYTHING, fold, hides, sampleOf } from '../../core/routing/shape.ts'
import { spellingWarnings } from './spellings.ts'

/**
 * The warnings that are logged at each start and reload. `check` prints them too, along with the
 * other warnings of this file.
 */
export function startWarnings(config: Config, routes: Routes): string[] {
  return [
    ...configWarnings(config),
    ...spellingWarnings(routes),
    ...declaredWarnings(config, routes),
  ]
}

/** A warning for each route that an earlier route shadows completely. */
export function hiddenRoutes({ all, index }: Routes): string[] {
  return all.flatMap((later, i) => {
    const takesAll = (one: CompiledRoute) =>
      one === later || (coversMethods(one.config, later.config) && hides(one.shape, later.shape))
    const earlier = index.matching(sampleOf(later.shape)).find(takesAll) ?? later
    if (earlier === later) return []
    const first = all.indexOf(earlier)
    const keepWaits = later.config.mode === 'pass' ? '' : keepWaitsOf(earlier.config)
    return `routes[${i}] ${later.label} never matches: routes[${first}] ${earlier.label} takes everything that it could. Put routes[${i}] before routes[${first}].${keepWaits}`
  })
}

/** A scope template of a route. */
interface Template {
  readonly route: CompiledRoute
  readonly position: number
  readonly text: string
  /**
   * The text with `ANYTHING` for each value. Equal for templates that differ only in the names of
   * their values.
   */
  readonly sample: string
}

/**
 * A warning for each scope that lies below another, by its name or by its route's path. Scopes have
 * no hierarchy, so the owner of the parent can delete a child that another worker owns. A literal
 * segment in place of the parent's placeholder counts as a sibling, as in `/jobs/templates/{id}`
 * and `/jobs/{job}`.
 */
export function nestedScopes({ all }: Routes): string[] {
  const own = all.flatMap((route, i) => (route.scope.length === 0 ? [] : templateOf(route, i)))
  const declared = all.flatMap(
    (route, i) => route.config.declare?.map((text) => templateOf(route, i, text)) ?? [],
  )
  const parents = own.filter(({ route, sample }) => sample.includes(ANYTHING) || deletes(route))
  const byName = groupsByKey(distinct(parents), (parent) => keyOf(segmentsOf(parent)))
  const byPath = groupsByKey(
    parents.filter(({ route }) => deletes(route)),
    ({ route }) => keyOf(sampleOf(route.shape)),
  )
  // The pairs of a parent and a child where the parent's DELETE route declares the child.
  const guarded = new Set(
    declared
      .filter(({ route }) => deletes(route))
      .map(({ route, position, sample }) => `${templateOf(route, position).sample}\n${sample}`),
  )

  const nested = [
    ...own.map((child) => ({ child, path: sampleOf(child.route.shape) })),
    ...distinct(declared).map((child) => ({ child, path: [] })),
  ].flatMap(({ child, path }) => {
    const found = [
      ...prefixesOf(segmentsOf(child)).flatMap((prefix) => byName.get(prefix) ?? []),
      ...prefixesOf(path).flatMap((prefix) => byPath.get(prefix) ?? []),
    ].find(
      (parent) =>
        parent.sample !== child.sample && !guarded.has(`${parent.sample}\n${child.sample}`),
    )
    return found === undefined ? [] : { ...child, parent: found }
  })
  return distinct(nested).map(
    ({ position, text, parent }) =>
      `the scope ${text} of routes[${position}] is nested in the scope ${parent.text} of routes[${parent.position}]. They are fenced separately, so the owner of the parent can delete a child that another worker owns. Use the parent as the scope of both, or let the route for the parent's DELETE declare the children. Before you change scopes that are in use, read "Changing scope names" in the manual.`,
  )
}

function templateOf(
  route: CompiledRoute,
  position: number,
  text = route.config.scope ?? route.label,
): Template {
  const sample = fold(route.config, text.replace(/\{[^}]*\}/g, ANYTHING))
  return { route, position, text, sample }
}

function deletes({ methods }: CompiledRoute): boolean {
  return methods?.has('DELETE') ?? true
}

/** The first template with each sample. */
function distinct<T extends Template>(templates: readonly T[]): T[] {
  return groupBy(templates, ({ sample }) => sample).map(([first]) => first)
}

/**
 * A format suffix is ignored, so `/jobs/{job}.json` is the parent of
 * `/jobs/{job}/tasks/{task}.json`.
 */
const FORMAT = /\.(json|xml)$/
/**
 * `/` and `:` always separate segments. Other punctuation does so only after a value, as in
 * `team-{team}-task-{task}`.
 */
const SEPARATOR = new RegExp(`[/:]|(?<=${ANYTHING})[-_.|#]`)

function segmentsOf({ sample }: Template): string[] {
  return sample
    .replace(FORMAT, '')
    .split(SEPARATOR)
    .filter((segment) => segment !== '')
}

/** The keys of all proper, non-empty prefixes. */
function prefixesOf(segments: readonly string[]): string[] {
  return segments.slice(1).map((_, i) => keyOf(segments.slice(0, i + 1)))
}

function keyOf(segments: readonly string[]): string {
  return segments.join('/').toLowerCase()
}
