/** Makes the JSON Schema of the configuration file from the schema that validates it. */
import * as z from 'zod'
import { Settings } from '../../src/config/config.ts'
import { isMapping } from '../../src/config/shape.ts'
import { fullText, SETTINGS } from './config-reference.ts'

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
  annotate(schema, '')
  // Flags and variables can supply the required settings.
  delete schema.required
  return {
    title: 'fencing-proxy configuration',
    ...schema,
    patternProperties: { '^(x-|\\$schema$)': {} },
  }
}

/** Adds the descriptions, and the usual short forms of `src/config/normalize.ts`. */
function annotate(node: unknown, path: string): void {
  if (!isMapping(node)) return
  const schema = node as Schema
  const description = SETTINGS.get(path)
  if (description !== undefined) schema.description = fullText(description)
  if (path === 'leases') widen(schema, 'boolean')
  if (path === 'upstream') delete schema.required
  if (path === 'upstream' || path === 'routes[]' || schema.type === 'array') widen(schema, 'string')
  if (isMapping(schema.default)) widen(schema, 'null')
  for (const [key, inner] of Object.entries(schema.properties ?? {})) {
    annotate(inner, path === '' ? key : `${path}.${key}`)
  }
  for (const option of schema.oneOf ?? []) annotate(option, path)
  annotate(schema.items, `${path}[]`)
}

function widen(schema: Schema, type: string): void {
  if (schema.type !== undefined) Object.assign(schema, { type: [schema.type, type].flat() })
}
