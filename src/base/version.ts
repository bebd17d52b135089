import { readFileSync } from 'node:fs'
import { PACKAGE } from './paths.ts'

/** The version of this package. */
export function version(): string {
  return (known ??= (JSON.parse(readFileSync(PACKAGE, 'utf8')) as { version: string }).version)
}

let known: string | undefined
