/** The records as `history.db` stores them. */
import * as z from 'zod'
import { records as schema } from './schema.ts'
import type { Records } from './types.ts'

/** Later versions may add fields. A change of meaning needs a new number. */
const VERSION = 1

const stored = schema.extend({ version: z.literal(VERSION) })

export function formatRecords(records: Records): string {
  return JSON.stringify({ version: VERSION, ...records })
}

/** Undefined if the text is damaged, or has another version. */
export function parseRecords(text: string): Records | undefined {
  try {
    return stored.safeParse(JSON.parse(text)).data
  } catch {
    return undefined
  }
}
