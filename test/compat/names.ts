/** The public names of a build. The same code reads them from each release and from this checkout. */
import { readFileSync } from 'node:fs'
import path from 'node:path'
import type { Lifetime } from '../support/harness.ts'
import { declaredNames } from './declared.ts'
import { inputNames } from './inputs.ts'
import { injectorNames } from './injector.ts'
import { servedNames } from './served.ts'

/** A subject such as `event takeover`, and one of its members, such as `scope:string`. */
export type Name = readonly [subject: string, member: string]

/** One line for each subject: `SUBJECT = MEMBER MEMBER…`. */
export const NAMES_FILE = 'test/compat/names.txt'

export async function namesOf(t: Lifetime, cli: string): Promise<Name[]> {
  const inputs = await inputNames(t, cli)
  const hasLegacy = inputs.some(([, member]) => member === 'FENCING_PROXY_LEGACY')
  return [
    ...inputs,
    ...(await servedNames(t, cli, hasLegacy ? { legacy: ['marks-in-errors'] } : {})),
    ...(await injectorNames(t, cli)),
    ...declaredNames(path.join(cli, '../../src')),
  ]
}

export function promisedNames(): Name[] {
  return [...readFileSync(NAMES_FILE, 'utf8').matchAll(/^(.+) = (.+)$/gm)].flatMap(
    ([, subject = '', members = '']) => members.split(' ').map((member): Name => [subject, member]),
  )
}

export function formatNames(names: readonly Name[]): string {
  const subjects = new Map<string, Set<string>>()
  for (const [subject, member] of names)
    subjects.set(subject, (subjects.get(subject) ?? new Set<string>()).add(member))
  return [...subjects]
    .map(([subject, members]) => `${subject} = ${[...members].sort().join(' ')}\n`)
    .sort()
    .join('')
}
