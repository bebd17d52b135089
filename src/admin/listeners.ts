import { once } from 'node:events'
import { createServer, type IncomingMessage, type RequestListener, type Server } from 'node:http'
import { mkdir, stat } from 'node:fs/promises'
import { connect } from 'node:net'
import { dirname, resolve } from 'node:path'
import { within, type Clock } from '../base/clock.ts'
import { codeOf } from '../base/errors.ts'
import { ListenError, listen } from '../http/net/sockets.ts'
import { shortSocketPath } from './socket-path.ts'

/** A hanging disk must not block startup. */
export const FOLDER_WITHIN_MS = 1_000

/**
 * The two listeners of the admin API: the admin port, and a Unix socket that only the proxy's user can open. Only
 * requests on the socket may change state.
 */
export class AdminListeners {
  readonly port: Server
  readonly #socket: Server
  /** Requests that arrived on the socket. No request content can forge this. */
  readonly #fromSocket = new WeakSet<IncomingMessage>()
  /** Where the socket was created. Undefined if there is none. */
  #path: string | undefined
  #isClosed = false

  constructor(handler: RequestListener) {
    this.port = createServer(handler)
    this.#socket = createServer((req, res) => {
      this.#fromSocket.add(req)
      handler(req, res)
    })
  }

  isFromSocket(req: IncomingMessage): boolean {
    return this.#fromSocket.has(req)
  }

  /** Creates the socket in `folder`. Rejects with a message for the operator. */
  async openSocket(folder: string, clock: Clock, { isAbsolute = false } = {}): Promise<void> {
    let failure: unknown
    const making = makeFolder(resolve(folder)).catch((error: unknown) => void (failure = error))
    if (!(await within(clock, FOLDER_WITHIN_MS, making))) {
      throw new ListenError(`the directory ${folder} does not respond; its disk may hang`)
    }
    if (failure instanceof Error)
      throw new ListenError(`cannot create the directory ${folder} (${failure.message})`)
    const short = shortSocketPath(folder, { isAbsolute })
    // Node removes the socket by this path when the server closes.
    this.#socket.once('close', () => short.release())
    await listen(this.#socket, { path: short.path }, true)
    this.#path = short.path
  }

  /** Creates the socket again if nobody listens at its path. Returns false if that has failed. */
  async reopenSocket(folder: string, clock: Clock): Promise<boolean> {
    if (this.#path !== undefined && !(await isVacant(this.#path))) return true
    this.#path = undefined
    await closeServer(this.#socket)
    // The working directory may have been deleted too.
    await this.openSocket(folder, clock, { isAbsolute: true }).catch(() => undefined)
    if (this.#isClosed) await closeServer(this.#socket)
    return this.#socket.listening
  }

  /** Closes all connections, whatever their clients do. */
  async close(): Promise<void> {
    this.#isClosed = true
    await Promise.all([this.port, this.#socket].map(closeServer))
  }
}

/** Node's recursive `mkdir` never returns below a directory that allows no new entries, such as /proc. */
async function makeFolder(folder: string): Promise<void> {
  const isThere = () =>
    stat(folder)
      .then((found) => found.isDirectory())
      .catch(() => false)
  if (await isThere()) return
  if (dirname(folder) !== folder) await makeFolder(dirname(folder))
  try {
    await mkdir(folder)
  } catch (error) {
    // Another process may have been faster.
    if (!(await isThere())) throw error
  }
}

/** Whether the file is gone, or is a socket that no process listens on. */
async function isVacant(path: string): Promise<boolean> {
  const client = connect(path)
  try {
    await once(client, 'connect')
    return false
  } catch (error) {
    return ['ENOENT', 'ECONNREFUSED'].includes(codeOf(error) ?? '')
  } finally {
    client.destroy()
  }
}

function closeServer(server: Server): Promise<void> {
  return new Promise((resolve) => {
    // The only possible error is that the server was not listening.
    server.close(() => resolve())
    server.closeAllConnections()
  })
}
