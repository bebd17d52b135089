import { once } from 'node:events'
import { get, type IncomingMessage } from 'node:http'
import { text } from 'node:stream/consumers'
import { NOT_LISTENING } from './probes.ts'
import { shortSocketPath } from './socket-path.ts'

/**
 * Asks the process that has the admin socket in `folder` whether its data port is open. There is no
 * time limit, because a process that hangs may still fail its start.
 */
export async function askHolder(folder: string): Promise<'starting' | 'started' | 'gone'> {
  const short = shortSocketPath(folder)
  try {
    const request = get({ socketPath: short.path, path: '/readyz', agent: false })
    // The connection can still fail after the head of the response.
    request.on('error', () => undefined)
    const [response] = (await once(request, 'response')) as [IncomingMessage]
    return (await text(response)).includes(NOT_LISTENING) ? 'starting' : 'started'
  } catch {
    return 'gone'
  } finally {
    short.release()
  }
}
