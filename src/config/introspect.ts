/** Walks the configuration schema to list the settings that variables can set, and to explain errors. */
import * as z from 'zod'
import { $ZodArray, $ZodDiscriminatedUnion, $ZodObject } from 'zod/v4/core'
import { describeFound, formatPath, nearest, type ConfigError } from './errors.ts'
import type { Key, RawSettings } from './sources.ts'
import { STORE_TYPES, STORES } from './store.ts'

/** Removes any default and `optional` from a schema. */
function unwrap(schema: z.core.$ZodType): z.core.$ZodType {
  const optional =
    schema instanceof z.ZodDefault ||
    schema instanceof z.ZodPrefault ||
    schema instanceof z.ZodOptional ||
    schema instanceof z.ZodExactOptional
  return optional ? unwrap(schema.unwrap()) : schema
}

function shapeOf(schema: z.core.$ZodType): Readonly<Record<string, z.core.$ZodType>> | undefined {
  if (schema instanceof $ZodDiscriminatedUnion) {
    const options = schema._zod.def.options.map((option) => Object.entries(shapeOf(option) ?? {}))
    return Object.fromEntries(options.flat())
  }
  return schema instanceof $ZodObject ? schema._zod.def.shape : undefined
}

/** The settings below `schema` that an environment variable can set: all except lists of mappings. */
export function keysOf(schema: z.core.$ZodType, path: readonly string[] = []): Key[] {
  const inner = unwrap(schema)
  const shape = shapeOf(inner)
  if (shape !== undefined) {
    return Object.entries(shape).flatMap(([key, value]) => keysOf(value, [...path, key]))
  }
  if (inner instanceof z.ZodArray && shapeOf(inner.element) !== undefined) return []
  return [{ path, fromText: (text) => fromText(inner, text) }]
}

/** Converts the text of an environment variable to the type that `schema` expects. */
function fromText(schema: z.core.$ZodType, text: string): unknown {
  if (schema instanceof z.ZodArray) {
    return splitList(text).map((item) => fromText(schema.element, item))
  }
  if (schema instanceof z.ZodNumber && /^[0-9]+$/.test(text)) return Number(text)
  if (schema instanceof z.ZodBoolean && /^(true|false)$/.test(text)) return text === 'true'
  return text
}

/** Splits `a,b` or `[a, "b"]`. Only `[]` is an empty list, because an empty variable is probably an accident. */
function splitList(text: string): string[] {
  const [, inBrackets] = /^\[(.*)\]$/s.exec(text.trim()) ?? []
  if (inBrackets?.trim() === '') return []
  return (inBrackets ?? text).split(',').map((item) => item.trim().replace(/^(["'])(.*)\1$/, '$2'))
}

function schemaBelow(schema: z.core.$ZodType, key: PropertyKey): z.core.$ZodType | undefined {
  if (schema instanceof $ZodArray) return schema._zod.def.element
  return shapeOf(schema)?.[String(key)]
}

/** The keys of the mapping at `path`. */
function namesAt(root: z.core.$ZodType, path: readonly PropertyKey[]): string[] {
  let schema: z.core.$ZodType | undefined = root
  for (const key of path) schema = schema && schemaBelow(unwrap(schema), key)
  return Object.keys((schema && shapeOf(unwrap(schema))) ?? {})
}

/** Converts an issue that the schema `root` found in `given` to errors for the user. */
export function explain(
  root: z.core.$ZodType,
  issue: z.core.$ZodIssue,
  given: RawSettings,
): ConfigError[] {
  if (issue.code === 'unrecognized_keys') {
    return issue.keys.map((key) => unknownKey(root, [...issue.path, key], given))
  }
  const value = valueAt(given.settings, issue.path)
  return [
    {
      path: formatPath(issue.path),
      from: value === undefined ? '' : given.from(issue.path),
      found: describeFound(value),
      allowed: issue.message,
    },
  ]
}

function unknownKey(
  root: z.core.$ZodType,
  path: readonly PropertyKey[],
  given: RawSettings,
): ConfigError {
  const key = String(path.at(-1))
  const isOfStore = path.length === 2 && path[0] === 'store'
  const owners = isOfStore
    ? STORE_TYPES.filter((type) => Object.hasOwn(STORES[type].shape, key))
    : []
  if (owners.length > 0) {
    const allowed = `belongs to type ${owners.join(' or ')}; remove it, or change store.type, which is ${storeType(given)}`
    return { path: formatPath(path), from: given.from(path), found: '', allowed }
  }
  const names = isOfStore
    ? Object.keys(STORES[storeType(given)].shape)
    : namesAt(root, path.slice(0, -1))
  const elsewhere = keysOf(root).map((known) => formatPath(known.path))
  const near = nearest(key, names) ?? nearest(key, elsewhere)
  const hint = near === undefined ? '' : `did you mean ${near}? `
  const allowed = `unknown key; ${hint}known here are ${names.join(', ')}`
  return { path: formatPath(path), from: given.from(path), found: '', allowed }
}

export function storeType({ settings }: RawSettings): keyof typeof STORES {
  const type = valueAt(settings, ['store', 'type'])
  return STORE_TYPES.find((known) => known === type) ?? 'sqlite'
}

export function valueAt(settings: unknown, path: readonly PropertyKey[]): unknown {
  let value = settings
  for (const key of path) value = isIndexable(value) ? value[key] : undefined
  return value
}

function isIndexable(value: unknown): value is Record<PropertyKey, unknown> {
  return typeof value === 'object' && value !== null
}
