import { readdir, readFile, readlink } from 'node:fs/promises'

/**
 * A TCP connection of a process, as the kernel sees it. It includes those that the process has
 * forgotten.
 */
export interface Connection {
  /**
   * The port at the other end. 0 if the socket listens, or if only the process still knows the
   * connection.
   */
  readonly port: number
  readonly state: string
}

/** The kernel's names of the states, which it counts from 1. */
const STATES =
  'open syn-sent syn-received fin-wait-1 fin-wait-2 time-wait closed close-wait last-ack listens closing'.split(
    ' ',
  )

export async function connectionsOf(pid: number): Promise<Connection[]> {
  const folder = `/proc/${pid}/fd`
  const reading = (await readdir(folder)).map((fd) => readlink(`${folder}/${fd}`).catch(() => ''))
  const sockets = (await Promise.all(reading)).filter((link) => link.startsWith('socket:'))
  const known = new Map<string, Connection>()
  for (const line of (await readFile('/proc/net/tcp', 'utf8')).trim().split('\n').slice(1)) {
    const [, , remote = '', state = '', , , , , , inode = ''] = line.trim().split(/\s+/)
    known.set(`socket:[${inode}]`, {
      port: parseInt(remote.split(':')[1] ?? '', 16),
      state: STATES[parseInt(state, 16) - 1] ?? state,
    })
  }
  return sockets.map((socket) => known.get(socket) ?? { port: 0, state: 'forgotten' })
}
