/** The setting `legacy`, and its warnings. */
import * as z from 'zod'
import { LEGACY, type Legacy } from '../base/legacy.ts'
import { choice } from './values.ts'

export const legacy = z.array(choice(...LEGACY), {
  error: `must be a list with any of ${LEGACY.join(', ')}`,
})

const RISKS: Readonly<Record<Legacy, string>> = {
  'bare-tokens': "Lease tokens have no seal, so a stale worker can send its successor's number.",
  'marks-in-errors': "Refusals contain the owner's number, so a stale worker can retry with it.",
  'any-lease-name':
    'Two workers can lease /jobs/17 and /jobs/17/, and each takes itself for the owner.',
  'remote-scopes': 'Every host that reaches the admin port can read scopes, marks and holders.',
}

export function legacyWarnings(values: readonly Legacy[]): string[] {
  return values.map(
    (value) => `legacy has ${value}. ${RISKS[value]} Remove it when no program needs it.`,
  )
}
