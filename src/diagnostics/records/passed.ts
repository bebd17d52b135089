/** The keys under which the records note an observed write that would have passed. They show what was corrected. */
import { shapeOf } from './refusal-table.ts'
import type { Example } from './types.ts'

/** So many requests, with two keys each, are kept without a group of refusals. Another replica may have one. */
export const MAX_UNLISTED = 100

/** Tells the programs apart, but not their addresses, because a job may run elsewhere each time. */
export function requestKey({ method, path, userAgent = '' }: Example): string {
  return `${method} ${shapeOf(path)} ${userAgent}`
}

/** The same request from the same sender. */
export function senderKey(example: Example): string {
  return `${requestKey(example)}\n${example.sender}`
}
