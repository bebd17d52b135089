/** Takes commands and files from the manual, so that the cases run the text that readers copy. */
import assert from 'node:assert/strict'
import { captures, prose, read, samplesOf } from '../../support/docs/pages.ts'

export const ADOPTION = 'docs/start/adoption.md'
export const INSTALL = 'docs/start/install.md'
export const OPERATIONS = 'docs/operate/operations.md'
export const SERVICE = 'docs/deploy/service.md'

/** The page's last code block that is marked `sample=NAME`. */
export function sample(page: string, name: string): string {
  return new Map(samplesOf(read(page))).get(name) ?? assert.fail(`${page} has no sample ${name}`)
}

/** The page's first code span that begins with `start`. */
export function span(page: string, start: string): string {
  const found = captures(prose(page), /`([^`\n]+)`/g).find((text) => text.startsWith(start))
  return found ?? assert.fail(`${page} does not say ${start}`)
}
