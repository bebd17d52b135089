/**
 * Keys for the observed writes that enforcing would have admitted. Such a write shows that an
 * earlier fault was corrected.
 */
import { shapeOf } from './refusal-table.ts'
import type { Example } from './types.ts'

/**
 * How many requests, with two keys each, are remembered although they match no group of refusals
 * here. Another replica may have such a group.
 */
export const MAX_UNLISTED = 100

/**
 * Identifies a request by its method, path shape and `User-Agent`. It omits the sender, because a
 * job may run elsewhere each time.
 */
export function requestKey({ method, path, userAgent = '' }: Example): string {
  return `${method} ${shapeOf(path)} ${userAgent}`
}

/** Like `requestKey`, but includes the sender. */
export function senderKey(example: Example): string {
  return `${requestKey(example)}\n${example.sender}`
}
