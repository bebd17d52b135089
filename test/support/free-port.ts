import { randomInt } from 'node:crypto'
import net from 'node:net'

const handedOut = new Set<number>()

/**
 * A port for a program that cannot say which one it chose itself. It is below the ephemeral range, so the kernel
 * gives it to no other socket while the program starts or restarts.
 */
export async function freePort(): Promise<number> {
  for (;;) {
    const port = randomInt(11_000, 32_768)
    if (handedOut.has(port)) continue
    handedOut.add(port)
    if ((await reserve(port)) && (await canListenOn(port))) return port
  }
}

/**
 * Keeps other test processes from choosing the port until this one ends. On Linux, an abstract socket is such a lock.
 */
export function reserve(port: number): Promise<boolean> {
  if (process.platform !== 'linux') return Promise.resolve(true)
  return new Promise((resolve) => {
    const lock = net.createServer().once('error', () => resolve(false))
    lock.unref().listen(`\0fencing-proxy-test-port-${port}`, () => resolve(true))
  })
}

export function canListenOn(port: number): Promise<boolean> {
  return new Promise((resolve) => {
    const server = net.createServer().once('error', () => resolve(false))
    server.listen(port, '127.0.0.1', () => server.close(() => resolve(true)))
  })
}
