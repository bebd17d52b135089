import type { Server } from 'node:net'

/** The part of libuv's stream that Node attaches to a server. Node's types lack it. */
interface Handle {
  readStart(): number
  readStop(): number
}

/**
 * Stops accepting on an inherited socket, and leaves new connections in the kernel's queue. The
 * returned function resumes accepting. Node has no API for this: it can only close a server, and an
 * inherited socket cannot be opened a second time.
 *
 * libuv uses the same event for a stream's connections and its data, so `readStop` also stops
 * accepting. But `readStop` affects only a stream that is reading, so `readStart` comes first.
 */
export function pauseAccepting(server: Server): () => void {
  const handle = Reflect.get(server, '_handle') as Handle | null
  handle?.readStart()
  handle?.readStop()
  return () => void handle?.readStart()
}
