/**
 * Finds the resources that a write without an id may reach, by the first segments of their paths.
 * Pure.
 */
import { withoutSuffix, type Resource } from './resources.ts'

/** A tree with one level for each segment of a collection. */
export interface Collections {
  readonly children: Map<string, Collections>
  /** The resources whose collection ends here. */
  readonly members: Resource[]
  /** The resources of this node and of all nodes below it. */
  readonly all: Resource[]
}

export function indexCollections(resources: readonly Resource[]): Collections {
  const create = (): Collections => ({ children: new Map(), members: [], all: [] })
  const root = create()
  for (const resource of resources) {
    let node = root
    node.all.push(resource)
    for (const text of resource.collection) {
      const child = node.children.get(text) ?? create()
      node.children.set(text, child)
      child.all.push(resource)
      node = child
    }
    node.members.push(resource)
  }
  return root
}

/**
 * The resources of the nearest collection at or above `path`. For example, /jobs, /jobs/bulk and
 * /jobs:import all yield the jobs.
 */
export function membersOf(path: readonly string[], root: Collections): Resource[] {
  const levels = levelsAlong(path, root).map((nodes) => nodes.flatMap((node) => node.members))
  const members = levels.findLast((level) => level.length > 0) ?? []
  const written = members.filter(({ writes }) => writes.length > 0)
  return written.length > 0 ? written : members
}

/** The resources that share the most leading segments with `path`. */
export function nearestResources(path: readonly string[], root: Collections): Resource[] {
  const nodes = levelsAlong(path, root).at(-1) ?? []
  return nodes.reduce<Resource[]>((found, { all }) => found.concat(all), [])
}

/**
 * The nodes that match the first 0, 1, 2 … segments. `jobs.json` matches the collections `jobs` and
 * `job`, too.
 */
function levelsAlong(path: readonly string[], root: Collections): Collections[][] {
  const levels = [[root]]
  for (const segment of path) {
    const name = withoutSuffix(segment)
    const names = [...new Set([segment, name, name.replace(/s$/, '')])]
    const nodes = (levels.at(-1) ?? []).flatMap(({ children }) =>
      names.flatMap((text) => children.get(text) ?? []),
    )
    if (nodes.length === 0) break
    levels.push(nodes)
  }
  return levels
}
