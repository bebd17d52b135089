/**
 * Warns of routes that share scopes, but disagree on which spellings of a value are equal. Pure.
 */
import { asPath } from '../../config/declare.ts'
import { scopeTemplateOf } from '../../config/routes.ts'
import { dropsDot, dropsSomeDot } from '../../core/routing/final-dots.ts'
import {
  extractValues,
  indexTemplates,
  valueParts,
  type Template,
  type ValuePart,
} from '../../core/routing/invert.ts'
import type { Routes } from '../../core/routing/route.ts'
import { compileRoute, type CompiledRoute } from '../../core/routing/scope.ts'
import { ANYTHING, fold } from '../../core/routing/shape.ts'

/** The scope template of a route, or one of its declared patterns in the form of a route. */
interface Source extends Template {
  /** Such as `the scope /jobs/{job} of routes[0]`. */
  readonly label: string
  readonly isDeclared: boolean
}

/** Printed by `check`, and logged at each start and reload. */
export function spellingWarnings({ all }: Routes): string[] {
  if (!all.some((route) => dropsSomeDot(route) || route.config.caseInsensitive)) return []
  const sources = all.flatMap(sourcesOf)
  return [...keptDots(sources), ...keptCase(sources)]
}

function sourcesOf(route: CompiledRoute, position: number): Source[] {
  const { config } = route
  const label = (text = '') => `the scope ${text} of routes[${position}]`
  const declared = (config.declare ?? []).map((pattern) => {
    const scope = scopeTemplateOf({ path: pattern })
    const asRoute = compileRoute({ ...config, path: asPath(pattern), scope, declare: undefined })
    return { route: asRoute, label: label(pattern), isDeclared: true }
  })
  const own = { route, label: label(config.scope), isDeclared: false }
  return route.scope.length === 0 ? declared : [own, ...declared]
}

type Test = (part: ValuePart, source: Source) => boolean

const drops: Test = (part, { route, isDeclared }) => !isDeclared && dropsDot(part, route)

const keeps: Test = (part, { isDeclared }) => {
  const isAtSegmentEnd = part.kind === 'name' && (part.name.around?.after ?? '') === ''
  return (isDeclared || !isAtSegmentEnd) && acceptsSome(part, ['a.', 'A.', '1.', 'example.org.'])
}

/** Tries examples, because a regular expression cannot be asked what it accepts. */
function acceptsSome(part: ValuePart, examples: readonly string[]): boolean {
  if (part.kind === 'host') return false
  const { values } = part.kind === 'name' ? part.name : part
  return values === undefined || examples.some((text) => values.read(text) !== undefined)
}

function keptDots(sources: readonly Source[]): string[] {
  // Either template may be the wider one: `/{kind}/{id}` and `/zones/{zone}`.
  const droppers = new Map([
    ...sharedValues(sources, drops, keeps).map(([dropper, keeper]) => [keeper, dropper] as const),
    ...sharedValues(sources, keeps, drops),
  ])
  return Array.from(
    droppers,
    ([keeper, dropper]) =>
      `${keeper.label} keeps the final dot of a value, but ${dropper.label} drops it. One resource must not have two scopes, so the spelling with the dot is refused there, and for leases. Let clients leave the dot out.`,
  )
}

/**
 * Finds pairs of sources that share a value: one that passes `test` in the first source, and
 * `otherTest` in the second.
 */
function sharedValues(sources: readonly Source[], test: Test, otherTest: Test): [Source, Source][] {
  const valuePartsPassing = (source: Source, passes: Test) =>
    valueParts(source.route).filter((part) => passes(part, source))
  const others = indexTemplates(
    sources.filter((one) => valuePartsPassing(one, otherTest).length > 0),
  )
  return sources.flatMap((source) =>
    valuePartsPassing(source, test).flatMap((part): [Source, Source][] => {
      const sample = sampleScope(source.route, part)
      const sharing = others.candidates(sample).find((other) => {
        const values = other === source ? undefined : extractValues(other, sample)
        return valueParts(other.route).some(
          (one, i) => values?.[i]?.endsWith(MARKED) === true && otherTest(one, other),
        )
      })
      return sharing === undefined ? [] : [[source, sharing]]
    }),
  )
}

const MARKED = `${ANYTHING}.`

/** A scope with `MARKED` for the value of `marked`, and `ANYTHING` for the others. */
function sampleScope({ scope, config }: CompiledRoute, marked?: ValuePart): string {
  const texts = scope.map((part) =>
    part.kind === 'text' ? part.text : part === marked ? MARKED : ANYTHING,
  )
  return fold(config, texts.join('').normalize('NFC'))
}

/**
 * Warns of a scope that is case-sensitive on one route and not on another. That is not an error,
 * because the case-sensitive route may lead to an API for which case does matter.
 */
function keptCase(sources: readonly Source[]): string[] {
  const keyOf = ({ route }: Source) => fold({ caseInsensitive: true }, sampleScope(route))
  const folding = new Map(
    sources.filter(({ route }) => route.config.caseInsensitive).map((one) => [keyOf(one), one]),
  )
  return sources.flatMap((source) => {
    const { route, label } = source
    const other = route.config.caseInsensitive ? undefined : folding.get(keyOf(source))
    if (other === undefined) return []
    const hasCapitals =
      sampleScope(route) !== keyOf(source) ||
      valueParts(route).some((part) => acceptsSome(part, ['A', 'Ab', 'A1']))
    return hasCapitals
      ? `${label} keeps capital letters, but ${other.label} ignores case. One resource then has several scopes, and a stale owner can pass. Set caseInsensitive on both routes.`
      : []
  })
}
