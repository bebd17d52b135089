/** Splits an operation into the cases that the routes treat differently. Pure. */
import { valuesOf } from '../../config/pattern.ts'
import { coversMethod, type Routes } from '../../core/routing/route.ts'
import type { CompiledRoute } from '../../core/routing/scope.ts'
import { ANYTHING } from '../../core/routing/shape.ts'
import {
  fullPath,
  isLiteral,
  routeTypeOf,
  type Operation,
  type PathSegment,
  type Variable,
} from './operation.ts'

export interface Variant {
  readonly path: string
  readonly segments: readonly PathSegment[]
  readonly route: CompiledRoute | undefined
}

/** Fills each parameter of a path with `ANYTHING`, which matches no literal text of a route. */
export function samplePath(segments: readonly PathSegment[]): string[] {
  return segments.map((one) => (isLiteral(one) ? one : one.before + ANYTHING + one.after))
}

export class Variants {
  readonly #index: Routes['index']
  /** Every prefix of every described path. */
  readonly #described = new Set<string>()

  constructor(operations: readonly Operation[], { index }: Routes) {
    this.#index = index
    for (const { bases, segments } of operations) {
      for (const path of bases.map((base) => [...base, ...segments])) {
        for (const i of path.keys()) this.#described.add(prefixKey(path, i))
      }
    }
  }

  of(operation: Operation): Variant[] {
    const { method, bases } = operation
    return bases.flatMap((base) => {
      const general = this.#routed(method, fullPath(operation, base), [
        ...base,
        ...operation.segments,
      ])
      const special = this.#special(method, general)
      return isExhausted(general, special)
        ? special
        : [...special, general, ...this.#withSlashes(method, general)]
    })
  }

  #routed(method: string, path: string, segments: readonly PathSegment[]): Variant {
    const route = this.#index
      .matching(samplePath(segments))
      .find((one) => coversMethod(one, method))
    return { path, segments, route }
  }

  /**
   * The variants for parameter values that have routes of their own. For example, the route
   * `/{db}/_bulk_docs` gives the operation `/jobs/{doc}` the variant `/jobs/_bulk_docs`.
   */
  #special(method: string, general: Variant): Variant[] {
    const known = general.segments.map((segment) => (isLiteral(segment) ? segment : undefined))
    return this.#index.overlapping(known, false).flatMap((route) => {
      const { wanted, long } = route.shape
      const segments = [...general.segments]
      let { path } = general
      for (const [i, segment] of general.segments.entries()) {
        if (i === long) break
        const text = wanted[i]
        if (isLiteral(segment) || typeof text !== 'string') continue
        segments[i] = text
        // /jobs/search is not a variant of /jobs/{id} if the description lists both.
        if (!accepts(segment, text) || this.#described.has(prefixKey(segments, i))) return []
        path = path.split(`{${segment.name}}`).join(text)
      }
      const variant = this.#routed(method, path, segments)
      return variant.route === route && route !== general.route ? variant : []
    })
  }

  /** The variant for values with slashes, if only values without slashes have a route. */
  #withSlashes(method: string, { path, segments, route }: Variant): Variant[] {
    const longer = segments.flatMap((one): PathSegment[] =>
      isLiteral(one) || one.isLong !== true
        ? [one]
        : [
            { ...one, after: '' },
            { ...one, before: '' },
          ],
    )
    const variant = this.#routed(method, `${path} (with slashes)`, longer)
    return route !== undefined && variant.route === undefined ? [variant] : []
  }
}

function prefixKey(segments: readonly PathSegment[], last: number): string {
  return samplePath(segments.slice(0, last + 1))
    .join('/')
    .toLowerCase()
}

function accepts(variable: Variable, text: string): boolean {
  const { before, after, choices = [] } = variable
  const type = routeTypeOf(variable)
  if (before !== '' || after !== '') return false
  if (choices.length > 0) return choices.includes(text)
  return type === undefined || valuesOf(type).read(text) !== undefined
}

/**
 * Whether each value of some enum has a special variant, so that none is left for the general one.
 */
function isExhausted({ segments }: Variant, special: readonly Variant[]): boolean {
  const covered = new Set(special.map((variant) => samplePath(variant.segments).join('/')))
  return segments.some((segment, i) => {
    const choices = isLiteral(segment) ? [] : (segment.choices ?? [])
    const isCovered = (choice: string) =>
      covered.has(samplePath(segments.with(i, choice)).join('/'))
    return choices.length > 0 && choices.every(isCovered)
  })
}
