/** Makes the JSON Schema of the configuration file from the schema that validates it. */
import { readFileSync } from 'node:fs'
import * as z from 'zod'
import { Settings } from '../../src/config/config.ts'
import { isMapping } from '../../src/config/shape.ts'

export const CONFIG_SCHEMA = 'config/fencing.schema.json'

type Schema = z.core.JSONSchema.JSONSchema

export function configSchema(): Schema {
  const schema = z.toJSONSchema(Settings, {
    io: 'input',
    target: 'draft-7',
    override({ zodSchema, jsonSchema }) {
      // A time also has a pattern. Ajv knows no format without a plugin, and would refuse the schema.
      if (jsonSchema.format === 'date-time') delete jsonSchema.format
      // A port or a number of bytes needs no quotes.
      if (!(zodSchema instanceof z.ZodCodec)) return
      if (['20000', '2000000'].some((text) => zodSchema.safeParse(text).success))
        widen(jsonSchema, 'number')
    },
  })
  annotate(schema, '', descriptions())
  // Flags and variables can supply the required settings.
  delete schema.required
  return {
    title: 'fencing-proxy configuration',
    ...schema,
    patternProperties: { '^(x-|\\$schema$)': {} },
  }
}

/** Adds the descriptions, and the usual short forms of `src/config/normalize.ts`. */
function annotate(node: unknown, path: string, texts: ReadonlyMap<string, string>): void {
  if (!isMapping(node)) return
  const schema = node as Schema
  const description = texts.get(path)
  if (description !== undefined) schema.description = description
  if (path === 'leases') widen(schema, 'boolean')
  if (path === 'upstream') delete schema.required
  if (path === 'upstream' || path === 'routes[]' || schema.type === 'array') widen(schema, 'string')
  if (isMapping(schema.default)) widen(schema, 'null')
  for (const [key, inner] of Object.entries(schema.properties ?? {})) {
    annotate(inner, path === '' ? key : `${path}.${key}`, texts)
  }
  for (const option of schema.oneOf ?? []) annotate(option, path, texts)
  annotate(schema.items, `${path}[]`, texts)
}

function widen(schema: Schema, type: string): void {
  if (schema.type !== undefined) Object.assign(schema, { type: [schema.type, type].flat() })
}

/** The last column of each key's row in the reference, without links. */
function descriptions(): Map<string, string> {
  const rows = readFileSync('docs/reference/configuration.md', 'utf8').matchAll(
    /^\| (`[^|]+) \|.*\| ([^|\n]+) \|$/gm,
  )
  return new Map(
    [...rows].flatMap(([, keys = '', text = '']) =>
      keys
        .replaceAll('`', '')
        .split(', ')
        .map((key) => [key, text.replace(/\[([^\]]+)\]\([^)]+\)/g, '$1')] as const),
    ),
  )
}
