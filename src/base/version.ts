import { readFileSync } from 'node:fs'
import { PACKAGE } from './paths.ts'

export function version(): string {
  return (known ??= (JSON.parse(readFileSync(PACKAGE, 'utf8')) as { version: string }).version)
}

let known: string | undefined
