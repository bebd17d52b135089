import { readAccess, type EtcdSettings } from './access.ts'
import { toStoreError } from './errors.ts'
import { Link } from './link.ts'
import { StoreError } from '../../core/store/store.ts'

/** How long to wait for an attempt before also trying the next member. */
const NEXT_MEMBER_MS = 500
/**
 * The delay between attempts once every member has been tried. Attempts are repeated, because a
 * login that was sent during an election may get no response.
 */
const REPEAT_MS = 1_000

export const CONNECT_TIMEOUT = 'etcd did not accept a connection in time'

/**
 * Connects to a member, starting with the one after the endpoint `previous`.
 *
 * No single time limit suits both a member that hangs and one that is far away. So a slow attempt
 * goes on while further ones start, and the first to succeed wins. Rejects when every member has
 * failed, or when `signal` aborts.
 */
export async function dial(
  settings: EtcdSettings,
  previous: string | undefined,
  signal: AbortSignal,
): Promise<Link> {
  const access = await readAccess(settings)
  const endpoints = [...new Set(access.endpoints)]
  const first = endpoints.indexOf(previous ?? '') + 1
  const links: Link[] = []
  const errors = new Map<string, unknown>()
  let winner = undefined as Link | undefined
  let wake = (): void => undefined
  signal.addEventListener('abort', () => wake())
  try {
    while (winner === undefined && !signal.aborted && errors.size < endpoints.length) {
      const endpoint = endpoints[(first + links.length) % endpoints.length] ?? ''
      const link = new Link(endpoint, access, settings.prefix)
      links.push(link)
      link.ready.then(
        () => {
          winner ??= link
          wake()
        },
        (error: unknown) => {
          errors.set(endpoint, error)
          wake()
        },
      )
      const delayMs = links.length < endpoints.length ? NEXT_MEMBER_MS : REPEAT_MS
      const timer = setTimeout(() => wake(), delayMs)
      await new Promise<void>((resolve) => (wake = resolve))
      clearTimeout(timer)
    }
  } finally {
    for (const link of links) if (link !== winner) link.close()
  }
  if (winner !== undefined) return winner
  throw errors.size > 0
    ? toStoreError([...errors.values()].at(-1))
    : new StoreError(CONNECT_TIMEOUT)
}
