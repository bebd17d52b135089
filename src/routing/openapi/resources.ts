/**
 * Groups operations by top-level resource: the path up to its first parameter, and those that always
 * follow directly, as in `/repos/{owner}/{repo}`. Everything below it shares its scope, because the
 * DELETE of a parent usually removes the children. Pure.
 */
import { READS } from '../../config/config.ts'
import { isLiteral, type Operation, type PathSegment, type Variable } from './operation.ts'

export interface Resource {
  /** The literal segments before the id, beginning with the first base path. */
  readonly collection: readonly string[]
  /** With names that are valid in a pattern, and a type only if all operations agree on it. */
  readonly id: readonly Variable[]
  /** Empty if the API only reads it by its id. It may still create it. */
  readonly writes: readonly Operation[]
}

export function resourcesOf(operations: readonly Operation[]): Resource[] {
  const groups = new Map<string, { collection: string[]; members: Operation[] }>()
  for (const operation of operations) {
    const [first] = idOf(operation)
    if (first === undefined) continue
    const collection = [...(operation.bases[0] ?? []), ...prefixOf(operation)]
    const key = JSON.stringify([collection, first.before, withoutSuffix(first.after)])
    const group = groups.get(key) ?? { collection, members: [] }
    group.members.push(operation)
    groups.set(key, group)
  }
  return [...groups.values()].map(({ collection, members }) => {
    const writes = members.filter(({ method }) => !READS.has(method))
    return { collection, id: commonId((writes.length > 0 ? writes : members).map(idOf)), writes }
  })
}

/** The literal segments before the first parameter. */
export function prefixOf({ segments }: Operation): string[] {
  const end = segments.findIndex((segment) => !isLiteral(segment))
  return segments.slice(0, end === -1 ? undefined : end).filter(isLiteral)
}

function idOf(operation: Operation): Variable[] {
  const id: Variable[] = []
  for (const segment of operation.segments.slice(prefixOf(operation).length)) {
    if (isLiteral(segment)) break
    const isBare = !segment.isLong && segment.before === '' && withoutSuffix(segment.after) === ''
    if (id.length > 0 && !isBare) break
    id.push(segment)
    if (segment.isLong || segment.after !== '') break
  }
  return id
}

function commonId(ids: readonly (readonly Variable[])[]): Variable[] {
  const shortest = ids.reduce((best, id) => (id.length < best.length ? id : best))
  const names = new Set(['host'])
  return shortest.map((variable, i) => {
    let name = variable.name.replace(/[^\w-]/g, '_').replace(/^(?![A-Za-z_])/, '_')
    while (names.has(name)) name += '_id'
    names.add(name)
    const isLong = ids.some((id) => id[i]?.isLong)
    const type =
      !isLong && ids.every((id) => id[i]?.type === variable.type) ? variable.type : undefined
    return { ...variable, name, isLong, type, after: withoutSuffix(variable.after) }
  })
}

/** Removes a format or a custom method, which name no other resource: `.json`, `:cancel`. */
export function withoutSuffix(text: string): string {
  return text.replace(/[.:].*/s, '')
}

export function patternOf(segments: readonly PathSegment[]): string {
  const texts = segments.map((segment) => {
    if (isLiteral(segment)) return segment
    const { name, type, before, after } = segment
    return `${before}{${name}${type === undefined ? '' : `:${type}`}}${after}`
  })
  return `/${texts.join('/')}`
}
