/** Finds the keys and lists in the configuration schema. */
import * as z from 'zod'
import { $ZodDiscriminatedUnion, $ZodObject } from 'zod/v4/core'

export type Schema = z.core.$ZodType

/** Removes any default and `optional` from a schema. */
export function unwrap(schema: Schema): Schema {
  const optional =
    schema instanceof z.ZodDefault ||
    schema instanceof z.ZodPrefault ||
    schema instanceof z.ZodOptional ||
    schema instanceof z.ZodExactOptional
  return optional ? unwrap(schema.unwrap()) : schema
}

export function fieldsOfSchema(schema: Schema): Readonly<Record<string, Schema>> | undefined {
  if (schema instanceof $ZodDiscriminatedUnion) {
    const options = schema._zod.def.options.map((option) =>
      Object.entries(fieldsOfSchema(option) ?? {}),
    )
    return Object.fromEntries(options.flat())
  }
  return schema instanceof $ZodObject ? schema._zod.def.shape : undefined
}

export interface Key {
  readonly path: readonly string[]
  readonly schema: Schema
}

/**
 * The settings below `schema` that an environment variable can set: all except lists of mappings.
 */
export function keysOf(schema: Schema, path: readonly string[] = []): Key[] {
  const inner = unwrap(schema)
  const shape = fieldsOfSchema(inner)
  if (shape !== undefined) {
    return Object.entries(shape).flatMap(([key, value]) => keysOf(value, [...path, key]))
  }
  if (inner instanceof z.ZodArray && fieldsOfSchema(inner.element) !== undefined) return []
  return [{ path, schema }]
}

export function isMapping(value: unknown): value is Record<string, unknown> {
  return typeof value === 'object' && value !== null && !Array.isArray(value)
}
