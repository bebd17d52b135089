/**
 * What the kubelet gives a container: its command line, its variables and the files of ConfigMaps.
 * Pure.
 */
import { posix } from 'node:path'
import { valueAt } from '../../../config/explain.ts'
import { isWithin, type Container, type Pod, type Variable, type Volume } from './pod.ts'

type Entries = Readonly<Record<string, string>>

/** Finds the data of a ConfigMap in the Pod's namespace. Undefined if it is not known. */
export type ConfigMaps = (name: string) => Entries | undefined

export const NO_CONFIG_MAPS: ConfigMaps = () => undefined

export interface Environment {
  readonly command: readonly string[]
  readonly args: readonly string[]
  /** A value that only the cluster knows is a placeholder, such as `$(Secret db)`. */
  readonly variables: Entries
  /** The sources of further variables that are not known, such as `Secret db`. */
  readonly unread: readonly string[]
}

export function hasPlaceholder(text: string): boolean {
  return text.includes('$(')
}

/**
 * Variables that refer to each other can grow exponentially. Past this many characters, references
 * stay placeholders.
 */
const MAX_EXPANSION = 1_000_000

export function environmentOf(container: Container, configMaps: ConfigMaps): Environment {
  const variables = new Map<string, string>()
  const unread: string[] = []
  for (const { prefix, configMapRef, secretRef } of container.envFrom ?? []) {
    const source = sourceOf(configMapRef, secretRef)
    const data = source.configMap === undefined ? undefined : configMaps(source.configMap)
    if (data === undefined) unread.push(source.label)
    for (const [name, value] of Object.entries(data ?? {})) {
      variables.set(`${typeof prefix === 'string' ? prefix : ''}${name}`, value)
    }
  }
  let budget = MAX_EXPANSION
  // Kubernetes replaces $(NAME) if the variable is defined, and reads $$ as $.
  const expand = (text: string) =>
    text.replace(/\$\$|\$\(([\w.-]+)\)/g, (whole, name: string | undefined) => {
      if (name === undefined) return '$'
      const value = variables.get(name) ?? whole
      budget -= value.length
      return budget < 0 ? whole : value
    })
  for (const variable of container.env ?? []) {
    const { name, value } = variable
    variables.set(name, value ? expand(value) : referredValue(variable, configMaps))
  }
  const command = Array.isArray(container['command']) ? container['command'].map(String) : []
  return {
    command: command.map(expand),
    args: (container.args ?? []).map(expand),
    variables: Object.fromEntries(variables),
    unread,
  }
}

function referredValue({ name, valueFrom }: Variable, configMaps: ConfigMaps): string {
  if (!valueFrom) return ''
  // Loopback stands in for the Pod's address, because both lead to the Pod's containers.
  if (valueAt(valueFrom, ['fieldRef', 'fieldPath']) === 'status.podIP') return '127.0.0.1'
  const reference = valueAt(valueFrom, ['configMapKeyRef'])
  const source = sourceOf(reference, valueAt(valueFrom, ['secretKeyRef']))
  const data = source.configMap === undefined ? undefined : configMaps(source.configMap)
  return data?.[String(valueAt(reference, ['key']))] ?? `$(${name} from ${source.label})`
}

function sourceOf(configMap: unknown, secret: unknown): { configMap?: string; label: string } {
  const name = valueAt(configMap ?? secret, ['name'])
  if (typeof name !== 'string') return { label: 'the cluster' }
  return configMap ? { configMap: name, label: `ConfigMap ${name}` } : { label: `Secret ${name}` }
}

export interface MountedFile {
  readonly path: string
  readonly configMap: string
  readonly text: string
}

/** The files of known ConfigMaps that the container mounts. */
export function filesOf(pod: Pod, container: Container, configMaps: ConfigMaps): MountedFile[] {
  return (container.volumeMounts ?? []).flatMap(({ name, mountPath, subPath }) => {
    const volume = pod.spec.volumes?.find((one) => one.name === name)
    const root = posix.join('/', subPath ?? '')
    return filesIn(volume, configMaps)
      .filter(({ path }) => isWithin(path, root))
      .map((file) => ({ ...file, path: posix.join(mountPath, posix.relative(root, file.path)) }))
  })
}

/** The files of known ConfigMaps in a volume. Their paths begin at the volume's root. */
function filesIn(volume: Volume | undefined, configMaps: ConfigMaps): MountedFile[] {
  const sources = [volume, ...(volume?.projected?.sources ?? [])]
  return sources.flatMap((source) => {
    const [configMap, items] = ['name', 'items'].map((key) => valueAt(source, ['configMap', key]))
    if (typeof configMap !== 'string') return []
    const listed: readonly unknown[] = Array.isArray(items) ? items : []
    return Object.entries(configMaps(configMap) ?? {}).flatMap(([key, text]) => {
      const item = listed.find((one) => valueAt(one, ['key']) === key)
      const path = listed.length === 0 ? key : valueAt(item, ['path'])
      return typeof path === 'string' ? [{ path: posix.join('/', path), configMap, text }] : []
    })
  })
}
