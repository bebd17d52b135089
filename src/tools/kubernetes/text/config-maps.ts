/**
 * Finds the ConfigMaps of the input, which may come before or after their Pods. Pure.
 *
 * Most belong to other programs, and together they may not fit into memory. So the input is indexed
 * at the first lookup, and only the data of requested ConfigMaps is kept.
 */
import { readManifest, type Manifest } from '../inject/workload.ts'
import type { ConfigMaps } from '../model/environment.ts'
import { isPlainMapping } from '../model/values.ts'
import { UnreadableError } from './limits.ts'
import type { Input } from './objects.ts'
import { mapObjects, parse, splitLargeList, type LargeList } from './parts.ts'
import { splitDocuments } from './split.ts'

interface Entry {
  readonly namespace: string | undefined
  readonly read: () => ReturnType<ConfigMaps>
}

/**
 * Returns a lookup of ConfigMaps by namespace and name. An object without a namespace may be
 * applied to any, so it matches if there is no exact match.
 */
export function configMapsIn(inputs: readonly Input[]): (namespace?: string) => ConfigMaps {
  let index: Map<string, Entry[]> | undefined
  return (namespace) => (name) => {
    const entries = (index ??= indexByName(inputs)).get(name) ?? []
    const entry =
      entries.findLast((one) => one.namespace === namespace) ??
      entries.findLast((one) => one.namespace === undefined) ??
      (namespace === undefined && entries.length === 1 ? entries[0] : undefined)
    return entry?.read()
  }
}

function indexByName(inputs: readonly Input[]): Map<string, Entry[]> {
  const index = new Map<string, Entry[]>()
  for (const { bytes } of inputs.flatMap((input) => [...splitDocuments(input.bytes)])) {
    if (!bytes.includes('ConfigMap')) continue
    const list = splitLargeList(bytes)
    for (const part of list?.items ?? [bytes]) {
      if (!part.includes('ConfigMap') && list?.fields['kind'] !== 'ConfigMapList') continue
      for (const [position, { metadata }] of readConfigMaps(part, list).entries()) {
        const name = metadata?.name ?? ''
        const entry = {
          namespace: metadata?.namespace || undefined,
          read: reader(part, list, position),
        }
        index.set(name, [...(index.get(name) ?? []), entry])
      }
    }
  }
  return index
}

function reader(part: Buffer, list: LargeList | undefined, position: number): Entry['read'] {
  let data: ReturnType<ConfigMaps>
  return () => (data ??= textsOf(readConfigMaps(part, list)[position]?.['data']))
}

function readConfigMaps(part: Buffer, list: LargeList | undefined): Manifest[] {
  const found: Manifest[] = []
  try {
    mapObjects(parse(part, 'values'), list, (value) => {
      const read = readManifest(value)
      if ('object' in read && read.object.kind === 'ConfigMap') found.push(read.object)
      return value
    })
  } catch (error) {
    // `readObjects` reports unreadable input.
    if (!(error instanceof UnreadableError)) throw error
  }
  return found
}

function textsOf(data: unknown): Record<string, string> {
  const entries = Object.entries(isPlainMapping(data) ? data : {})
  return Object.fromEntries(
    entries.filter((one): one is [string, string] => typeof one[1] === 'string'),
  )
}
