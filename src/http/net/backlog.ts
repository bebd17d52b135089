import type { Server } from 'node:net'
import { setImmediate as nextTurn } from 'node:timers/promises'

/**
 * Resolves when the server has accepted the connections in the kernel's queue, or after `limitMs`.
 * Closing the server would reset them, and their clients could not know that nothing was read.
 *
 * Node accepts one connection in each turn of its event loop, so a turn without one shows that the
 * queue is empty.
 */
export async function acceptBacklog(server: Server, limitMs: number): Promise<void> {
  const deadline = performance.now() + limitMs
  let accepted = 0
  const count = () => accepted++
  server.on('connection', count)
  // Skip the current turn, which may already have polled the socket.
  await nextTurn()
  do {
    accepted = 0
    await nextTurn()
  } while (accepted > 0 && performance.now() < deadline)
  server.off('connection', count)
}
