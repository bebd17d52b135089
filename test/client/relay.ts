import net from 'node:net'
import type { TestContext } from 'node:test'
import { listenOn } from '../support/listen.ts'

/** The network between a client and its sidecar, which can lose responses. */
export interface Relay {
  readonly url: string
  /** Request lines in the order in which they came, such as `DELETE /_fencing/leases/abc`. */
  readonly requests: string[]
  /** Whether to lose the response to a request. */
  loses: (requestLine: string) => boolean
  /** Whether to close the connection instead of passing a request on. */
  drops: (requestLine: string) => boolean
  /** Breaks all connections, and refuses new ones. */
  close(): void
}

export async function startRelay(t: TestContext, port: number): Promise<Relay> {
  const sockets = new Set<net.Socket>()
  const server = net.createServer((client) => {
    const upstream = net.connect({ port, host: '127.0.0.1' })
    for (const socket of [client, upstream]) {
      sockets.add(socket)
      socket.on('error', () => undefined)
    }
    let isLosing = false
    client.on('data', (bytes) => {
      const [, line] = /^([A-Z]+ \S+) HTTP\/1\.1\r\n/.exec(bytes.toString('latin1')) ?? []
      if (line !== undefined) {
        relay.requests.push(line)
        isLosing = relay.loses(line)
      }
      if (line !== undefined && relay.drops(line)) client.destroy()
      else upstream.write(bytes)
    })
    upstream.on('data', (bytes) => {
      if (!isLosing) client.write(bytes)
    })
    client.on('close', () => upstream.destroy())
    upstream.on('close', () => client.destroy())
  })
  const close = () => {
    for (const socket of sockets) socket.destroy()
    server.close()
  }
  const relay: Relay = { url: '', requests: [], loses: () => false, drops: () => false, close }
  t.after(close)
  return Object.assign(relay, { url: `http://127.0.0.1:${await listenOn(server)}` })
}
