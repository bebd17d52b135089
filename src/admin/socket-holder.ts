import { once } from 'node:events'
import { get, type IncomingMessage } from 'node:http'
import { text } from 'node:stream/consumers'
import { NOT_LISTENING } from './probes.ts'
import { shortSocketPath } from './socket-path.ts'

const RESPONSE_MS = 5_000

/** Whether the admin socket in `folder` belongs to a proxy whose data port is not open. */
export async function isHeldByStart(folder: string): Promise<boolean> {
  const short = shortSocketPath(folder)
  try {
    const signal = AbortSignal.timeout(RESPONSE_MS)
    const request = get({ socketPath: short.path, path: '/readyz', agent: false, signal })
    const [response] = (await once(
      request.on('error', () => undefined),
      'response',
    )) as [IncomingMessage]
    return (await text(response)).includes(NOT_LISTENING)
  } catch {
    return false
  } finally {
    short.release()
  }
}
