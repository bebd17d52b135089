import { createServer, type IncomingMessage, type RequestListener, type Server } from 'node:http'
import { mkdir, stat } from 'node:fs/promises'
import { dirname, join, relative, resolve } from 'node:path'
import { within, type Clock } from '../base/clock.ts'
import { ListenError, listen } from '../http/net/sockets.ts'

/** In the data folder. */
export const SOCKET = 'admin.sock'

/** A folder whose disk hangs must not hold up the start. */
const FOLDER_WITHIN_MS = 1_000

/**
 * The two doors of one application: the admin port, and a Unix socket that only the user of the proxy can open.
 * Only what comes through the socket may change something.
 */
export class AdminListeners {
  readonly port: Server
  readonly #socket: Server
  /** What has come through the socket. Nothing in a request can put it here. */
  readonly #fromSocket = new WeakSet<IncomingMessage>()

  constructor(take: RequestListener) {
    this.port = createServer(take)
    this.#socket = createServer((req, res) => {
      this.#fromSocket.add(req)
      take(req, res)
    })
  }

  isFromSocket(req: IncomingMessage): boolean {
    return this.#fromSocket.has(req)
  }

  /** Makes the socket in `folder`. Rejects with a `ListenError` that says why there is none. */
  async openSocket(folder: string, clock: Clock): Promise<void> {
    let failure: unknown
    const making = makeFolder(resolve(folder)).catch((error: unknown) => void (failure = error))
    if (!(await within(clock, FOLDER_WITHIN_MS, making))) {
      throw new ListenError(`the directory ${folder} does not respond; its disk may hang`)
    }
    if (failure instanceof Error) throw new ListenError(`cannot create the directory ${folder} (${failure.message})`) // prettier-ignore
    const path = resolve(folder, SOCKET)
    const short = relative(process.cwd(), path)
    // The kernel takes only short paths.
    const isShorter = Buffer.byteLength(short) < Buffer.byteLength(path)
    await listen(this.#socket, { path: isShorter ? join('.', short) : path }, true)
  }

  /** Closes all connections, whatever their clients do. */
  async close(): Promise<void> {
    await Promise.all([this.port, this.#socket].map(closeServer))
  }
}

/** Node's recursive `mkdir` will not do: below a folder that takes no new ones (/proc) it never ends. */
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

function closeServer(server: Server): Promise<void> {
  return new Promise((resolve) => {
    // The error says that it did not listen.
    server.close(() => resolve())
    server.closeAllConnections()
  })
}
