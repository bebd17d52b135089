import type { Server } from 'node:net'

/** The part of libuv's stream that Node attaches to a server. Node's types lack it. */
interface Handle {
  readStart(): number
  readStop(): number
}

/**
 * Stops accepting on an inherited socket, and leaves new connections in the kernel's queue. The returned function
 * accepts them again. Node can only close a server, and an inherited socket cannot be opened a second time.
 *
 * libuv watches a stream for connections and for data with the same event. It stops watching only a stream that reads.
 */
export function pauseAccepting(server: Server): () => void {
  const handle = Reflect.get(server, '_handle') as Handle | null
  handle?.readStart()
  handle?.readStop()
  return () => void handle?.readStart()
}
