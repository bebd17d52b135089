/** The setting `legacy`. Each value restores one unsafe behaviour of commit 05c7c57. */
import * as z from 'zod'
import { choice } from './values.ts'

const VALUES = ['bare-tokens', 'marks-in-errors', 'any-lease-name', 'remote-scopes'] as const
export type Legacy = (typeof VALUES)[number]

export const legacy = z.array(choice(...VALUES), {
  error: `must be a list with any of ${VALUES.join(', ')}`,
})

const RISKS: Readonly<Record<Legacy, string>> = {
  'bare-tokens': "Lease tokens have no seal, so a stale worker can send its successor's number.",
  'marks-in-errors': "Refusals contain the owner's number, so a stale worker can retry with it.",
  'any-lease-name': 'Two workers can lease /jobs/17 and /jobs/17/, and each takes itself for the owner.', // prettier-ignore
  'remote-scopes': 'Every host that reaches the admin port can read scopes, marks and holders.',
}

export function legacyWarnings(values: readonly Legacy[]): string[] {
  return values.map(
    (value) => `legacy has ${value}. ${RISKS[value]} Remove it when no program needs it.`,
  )
}

/** For the refusal that a program meets if it relies on the old behaviour. */
export function legacyHint(value: Legacy): string {
  return `For older programs, the proxy has the setting legacy: [${value}].`
}
