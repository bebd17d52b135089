/** Describes the writes that the records keep as examples, with texts of bounded length. */
import type { Sender } from '../../model/sender.ts'
import type { SettleRule } from '../../model/settle.ts'
import { ownCopy } from '../../base/text.ts'
import type { RequestHeaders } from '../../http/headers.ts'
import type { Example } from './types.ts'

/** The request of a write. */
export interface RecordedWrite {
  readonly method: string
  readonly target: string
  readonly headers: RequestHeaders
  readonly isUpgrade: boolean
  /** Undefined without a route. */
  readonly rules: { readonly mode: string; readonly settle: SettleRule } | undefined
}

/** See `Example` for `proxy`. */
export type Describe<Write> = (
  write: Write,
) => Omit<Sender, 'requestId' | 'traceId'> & Pick<Example, 'proxy'>

/** The client chooses these texts, so they are shortened to bound the size of the records. */
export const MAX_USER_AGENT = 120

export const MAX_PATH = 300

export const MAX_REFUSED_NAME = 100

/** The example's strings are slices of the request. Call `withOwnTexts` before keeping it. */
export function exampleOf<Write extends RecordedWrite>(
  write: Write,
  describe: Describe<Write>,
  tokenHeader: string,
): Example {
  const { method, path, client, remote, proxy } = describe(write)
  const [userAgent] = write.headers.all('user-agent')
  return {
    method,
    path: path.slice(0, MAX_PATH),
    isUpgrade: write.isUpgrade,
    hasToken: write.headers.has(tokenHeader),
    sender: client ?? remote,
    ...(userAgent && { userAgent: userAgent.slice(0, MAX_USER_AGENT) }),
    ...(proxy && { proxy }),
  }
}

export function withOwnTexts(example: Example): Example {
  const { path, userAgent } = example
  return { ...example, path: shorten(path), ...(userAgent && { userAgent: ownCopy(userAgent) }) }
}

/** Truncates a refused name, which can be any text. A truncated name ends with `…`. */
export function boundedName(name: string): string {
  return ownCopy(name.length > MAX_REFUSED_NAME ? `${name.slice(0, MAX_REFUSED_NAME)}…` : name)
}

export function shorten(text: string): string {
  return ownCopy(text.slice(0, MAX_PATH))
}
