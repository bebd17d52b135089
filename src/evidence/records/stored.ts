/** Serializes and parses the records for `history.db`. */
import * as z from 'zod'
import { createSchema } from './schema.ts'
import type { Records, StoredRecords } from './types.ts'

/** Later versions may add fields. A change of meaning needs a new number. */
const VERSION = 1

export function formatRecords(records: Records): string {
  return JSON.stringify({ version: VERSION, ...records })
}

/** Undefined if the text is damaged, or has another version. */
export function parseRecords(text: string): StoredRecords | undefined {
  const schema = createSchema().extend({ version: z.literal(VERSION) })
  try {
    return schema.safeParse(JSON.parse(text)).data
  } catch {
    return undefined
  }
}
