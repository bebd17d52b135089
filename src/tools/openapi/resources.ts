/**
 * Groups operations by top-level resource. A resource's path runs up to its first parameter, and
 * includes the parameters that always follow directly, as in `/repos/{owner}/{repo}`. Everything
 * below a resource shares its scope, because the DELETE of a parent usually removes the children.
 * Pure.
 */
import { groupBy } from '../../base/lists.ts'
import { READS } from '../../config/config.ts'
import {
  isLiteral,
  routeTypeOf,
  type Operation,
  type PathSegment,
  type Variable,
} from './operation.ts'
import { commonRule } from './values.ts'
import {
  isApiSelector,
  isIdName,
  isPlural,
  isValueName,
  isVerb,
  nounsOf,
  subjectOf,
  wordsOf,
} from './words.ts'

export interface Resource {
  /** The literal segments before the id, beginning with the first base path. */
  readonly collection: readonly string[]
  /** `collection` without the base path. */
  readonly prefix: readonly string[]
  /**
   * The parameters of the id, with names that are valid in a pattern. A parameter has the type
   * `int` or `uuid` only if the operations agree on that type (see `commonId`).
   */
  readonly id: readonly Variable[]
  /** Empty if the operations with this id only read. The API may still create such resources. */
  readonly writes: readonly Operation[]
  readonly isRead: boolean
  /** Equal for collections that differ only in a base path, a version, a verb or a plural. */
  readonly kind: string
  /** The resource's name: `user`, for `/admin/users/{id}` and `/user/name/{name}`. May be empty. */
  readonly noun: string
  /** The path that serves as its scope. Resources of one kind with the same type of id share it. */
  readonly scope: readonly PathSegment[]
}

type Collection = Omit<Resource, 'kind' | 'noun' | 'scope'>

/**
 * Literal text that replaces a parameter which identifies no resource, such as an API version. It
 * becomes `*` in a pattern, and is omitted from a scope.
 */
export const SELECTOR = '\ue002'

/**
 * Puts `SELECTOR` in place of the parameters that select a version, language or format of the whole
 * API, as in `/api/{version}/jobs/{id}`.
 */
export function withSelectors(operations: readonly Operation[]): Operation[] {
  const hasSelector = (operation: Operation) => {
    const prefix = prefixOf(operation)
    const [first, next] = operation.segments.slice(prefix.length)
    return next !== undefined && isApiSelector(first as Variable, prefix.at(-1) ?? '')
  }
  const placeOf = (operation: Operation) => prefixOf(operation).join('/')
  // If a write such as DELETE /{locale} or PUT /{tenant}/jobs has an id at the same position, the
  // segment identifies a resource and is kept.
  const idPlaces = new Set(
    operations
      .filter((one) => !READS.has(one.method) && idOf(one).length > 0 && !hasSelector(one))
      .map(placeOf),
  )
  return operations.map(function replace(operation): Operation {
    if (!hasSelector(operation) || idPlaces.has(placeOf(operation))) return operation
    const segments = operation.segments.with(prefixOf(operation).length, SELECTOR)
    return replace({ ...operation, segments })
  })
}

export function resourcesOf(operations: readonly Operation[]): Resource[] {
  const collections = groupBy(
    operations.filter((operation) => idOf(operation).length > 0),
    (operation) => {
      const [{ before, after }] = idOf(operation) as [Variable]
      return JSON.stringify([prefixOf(operation), before, withoutSuffix(after)])
    },
  ).map((members) => {
    const writes = members.filter(({ method }) => !READS.has(method))
    const [first = members[0]] = writes
    const prefix = prefixOf(first)
    const collection = [...(first.bases[0] ?? []), ...prefix]
    const isRead = writes.length < members.length
    return { collection, prefix, id: commonId(writes, members), writes, isRead }
  })

  const withVerbs = new Set(collections.filter(endsInVerb).map(siblingKey))
  const named = collections.map((one) => {
    const path = isAction(one, withVerbs) ? one.collection.slice(0, -1) : one.collection
    const before = one.id[0]?.before ?? ''
    // OData has the collection in the id's segment: /Orders(Code='{code}').
    const texts = [...path, /^\w*(?=\()/.exec(before)?.[0] ?? '']
    const noun = texts.map(subjectOf).findLast((text) => text !== '') ?? ''
    const kind = nounsOf(...path.slice(one.collection.length - one.prefix.length), before).join(' ')
    return { ...one, path, noun, kind }
  })
  const typesOf = (one: Collection) =>
    keyVariables(one)
      .map((variable) => `/${routeTypeOf(variable) ?? ''}`)
      .join('')
  // The simplest spelling of the path becomes the scope.
  const lengthOf = ({ path, id }: (typeof named)[number]) =>
    path.length + (id[0]?.before === '' && id[0].after === '' ? 0 : 2)
  const scopes = new Map<Collection, readonly PathSegment[]>()
  for (const group of groupBy(named, (one) => `${one.kind}/${typesOf(one)}`)) {
    const written = group.filter(({ writes }) => writes.length > 0)
    const [main = group[0]] = written.toSorted((a, b) => lengthOf(a) - lengthOf(b))
    // If only one resource of the group is written, its full path is the scope, even with a verb.
    const path = written.length > 1 ? main.path : main.collection
    for (const one of group)
      scopes.set(one, [
        ...path.filter((text) => text !== SELECTOR),
        ...keyVariables(main).map((variable, i) => ({
          ...variable,
          name: keyVariables(one)[i]?.name ?? '',
        })),
      ])
  }
  return named.map((one) => ({ ...one, scope: scopes.get(one) ?? [] }))
}

/** The parameters that tell resources apart: only `{id}`, in `/jobs/{action}/{id}`. */
export function keyVariables({ id }: Pick<Resource, 'id'>): Variable[] {
  return id.filter((variable) => variable.isAction !== true)
}

function endsInVerb({ collection, writes }: Collection): boolean {
  const last = collection.at(-1) ?? ''
  return writes.length > 0 && !isPlural(last) && isVerb(wordsOf(last)[0] ?? '')
}

function siblingKey({ collection, id }: Collection): string {
  return JSON.stringify([collection.slice(0, -1), id[0]?.name])
}

/**
 * Whether the last segment of the collection says what to do with the resource:
 * `/secret/delete/{path}`, its sibling `/secret/data/{path}`, or
 * `/deployment/health/{deploymentId}`.
 */
function isAction(one: Collection, withVerbs: ReadonlySet<string>): boolean {
  const [parent = '', last = ''] = one.collection.slice(-2)
  const noun = nounsOf(parent).join(' ')
  if (last === '' || noun === '') return false
  if (subjectOf(one.id[0]?.name ?? '') === noun && !/^by|name|slug|key/i.test(last)) return true
  const isCollection = isPlural(last) && isIdName(one.id[0]?.name ?? '')
  return !isCollection && withVerbs.has(siblingKey(one))
}

/** The literal segments before the first parameter. */
export function prefixOf({ segments }: Operation): string[] {
  const end = segments.findIndex((segment) => !isLiteral(segment))
  return segments.slice(0, end === -1 ? undefined : end).filter(isLiteral)
}

export function idOf(operation: Operation): Variable[] {
  const id: Variable[] = []
  for (const segment of operation.segments.slice(prefixOf(operation).length)) {
    if (isLiteral(segment)) break
    const isBare =
      segment.isLong !== true && segment.before === '' && withoutSuffix(segment.after) === ''
    if (id.length > 0 && !isBare) break
    // Stop at a parameter that selects a part of the resource, as in /jobs/{id}/{field}. A number
    // or UUID is already a complete id, and an enum selects a part.
    const previous = keyVariables({ id }).at(-1)
    const isPart =
      segment.choices !== undefined ||
      segment.isAction === true ||
      isValueName(segment.name) ||
      (routeTypeOf(previous ?? {}) !== undefined &&
        (routeTypeOf(segment) === undefined || isIdName(previous?.name ?? '')))
    if (previous !== undefined && isPart) break
    id.push(segment)
    if (segment.isLong === true || segment.after !== '') break
  }
  return id
}

const ALIAS_NAME = /(?:name|slug|login|email)$/i

/**
 * Merges the ids of a resource's operations. The writes determine each type, and reads count only
 * where the writes give none.
 */
function commonId(writes: readonly Operation[], all: readonly Operation[]): Variable[] {
  const ids = (writes.length > 0 ? writes : all).map(idOf)
  const shortest = ids.reduce((best, id) => (id.length < best.length ? id : best))
  const names = new Set(['host'])
  return shortest.map((variable, i) => {
    let name = variable.name.replace(/[^\w-]/g, '_').replace(/^(?![A-Za-z_])/, '_')
    while (names.has(name)) name += '_id'
    names.add(name)
    const variables = ids.flatMap((id) => id[i] ?? [])
    // An untyped parameter takes the type of a typed one with the same name. Under another name, it
    // may be any text.
    const typed = new Set(variables.flatMap((one) => (one.type === undefined ? [] : one.name)))
    const isOther = (one: Variable) => typed.size > 0 && !typed.has(one.name) && !isIdName(one.name)
    const written = commonRule(
      variables.map((one) => (isOther(one) ? { ...one, type: 'text' } : one)),
    )
    const isAlias =
      variables.some((one) => isIdName(one.name)) &&
      variables.some((one) => ALIAS_NAME.test(one.name))
    const ofAll = commonRule(all.flatMap((operation) => idOf(operation)[i] ?? []))
    const rule =
      written.type === undefined && written.isLong !== true ? { ...ofAll, isLong: false } : written
    const { before, after, isAction } = variable
    // The parameter may only qualify the id that follows it, as in /jobs/{state}/{id}.
    const isBeforeId =
      isAction !== true &&
      isIdName(shortest[i + 1]?.name ?? '') &&
      (isValueName(variable.name) || rule.choices?.some(isPlural) === false)
    const doubt =
      rule.doubt ??
      ofAll.doubt ??
      (isAlias ? 'takes an id or a name' : isBeforeId ? 'may not belong to the id' : undefined)
    return { ...rule, doubt, name, before, after: withoutSuffix(after), isAction }
  })
}

/**
 * Removes a format or a custom method, such as `.json` or `:cancel`. Neither identifies another
 * resource.
 */
export function withoutSuffix(text: string): string {
  return text.replace(/[.:].*/s, '')
}

export function patternOf(segments: readonly PathSegment[]): string {
  const texts = segments.map((segment) => {
    if (isLiteral(segment)) return segment === SELECTOR ? '*' : segment
    const { name, before, after } = segment
    const type = routeTypeOf(segment)
    return `${before}{${name}${type === undefined ? '' : `:${type}`}}${after}`
  })
  return `/${texts.join('/')}`
}
