import { access, constants } from 'node:fs/promises'
import type { IncomingMessage, RequestListener, Server, ServerResponse } from 'node:http'
import { setTimeout as sleep } from 'node:timers/promises'
import { resultWithin, type Clock } from '../base/clock.ts'
import { messageOf } from '../base/errors.ts'
import { FOLDER_WITHIN_MS } from '../base/folder.ts'
import { PAGE } from '../base/paths.ts'
import { largestBufferBytes } from '../config/buffer.ts'
import { AddressInUseError } from '../http/net/sockets.ts'
import { withoutOrigin } from '../http/target.ts'
import { removeStaleBackups } from './backup.ts'
import type { AdminDependencies } from './dependencies.ts'
import { AdminListeners } from './listeners.ts'
import { LastingFailures } from './queries/lasting.ts'
import { Marks } from './queries/marks.ts'
import { PAGE_HEADERS, readPage } from './page.ts'
import { createProbes, reportFailure, type ProbeResponse } from './probes.ts'
import { createRoutes } from './routes.ts'
import { askHolder } from './socket-holder.ts'

export interface Admin {
  /** The admin port. */
  readonly server: Server
  /** Handles a request from any listener. */
  readonly handle: RequestListener
  /**
   * Opens the socket in the data directory. A failure is logged, and the proxy runs without the
   * socket.
   */
  openSocket(): Promise<void>
  /** Opens the socket again if nobody listens at its path. Returns false if that has failed. */
  reopenSocket(): Promise<boolean>
  close(): Promise<void>
}

/** The admin port and the admin socket. */
export function createAdmin(dependencies: AdminDependencies): Admin {
  const { store, log, conditions, clock } = dependencies
  const failures = new LastingFailures(clock)
  const context = { ...dependencies, marks: new Marks(store, clock, conditions.place), failures }
  const probes = createProbes(context)
  const handle: RequestListener = (req, res) => {
    void respond(req, res).catch((error: unknown) => {
      const problem = reportFailure(log, error)
      send(res, { status: 500, type: 'application/problem+json', body: JSON.stringify(problem) })
    })
  }
  const listeners = new AdminListeners(handle)

  // Read now, because an upgrade may replace the files.
  const page = readPage(PAGE)
  // Built on first use: compiling the schemas is slow, and most proxies only get probes.
  let routes: Promise<RequestListener> | undefined

  const respond = async (req: IncomingMessage, res: ServerResponse) => {
    const isRead = req.method === 'GET' || req.method === 'HEAD'
    const path = withoutOrigin(req.url ?? '').replace(/\?.*/s, '')
    const probe = isRead ? probes.get(path) : undefined
    if (probe !== undefined) {
      send(res, await probe(listeners.isFromSocket(req)))
      return
    }
    const route = await (routes ??= createRoutes(context, listeners, page))
    route(req, res)
  }

  const openSocket = async (data: string) => {
    await listeners.openSocket(data)
    if (await listeners.isSocketShared()) {
      const message = `the file system of ${data} has not applied the mode of the admin socket`
      conditions.raise('adminSocketShared', { event: 'config_warning' }, message)
    }
    await removeStaleBackups(data)
  }

  /**
   * The socket's process may be starting too, and then fail on its data port. No proxy would have
   * the socket afterwards. Once that process has started, the socket is left to it.
   */
  const retrySocket = async (data: string) => {
    let holder = await askHolder(data)
    while (holder === 'starting' && !listeners.isClosed) {
      await sleep(ASK_HOLDER_MS, undefined, { ref: false })
      holder = await askHolder(data)
    }
    if (holder !== 'gone' || listeners.isClosed) return
    await openSocket(data)
    conditions.clear('adminSocketMissing')
  }

  return {
    server: listeners.port,
    handle,
    async openSocket() {
      const config = dependencies.config()
      const { data } = config
      try {
        await openSocket(data)
      } catch (error) {
        const failsBuffers = largestBufferBytes(config) > 0 && !(await isWritable(data, clock))
        const message = failsBuffers
          ? `${NO_COMMANDS}, and large uploads get 503, because the data directory cannot be written: make ${data} writable for this user, or set data to another directory`
          : NO_COMMANDS
        const line = { event: 'admin_socket_missing', err: error }
        const cause = `${message} (${messageOf(error)})`
        conditions.raise('adminSocketMissing', line, message, { cause })
        // If the retry fails, the condition stays.
        if (error instanceof AddressInUseError) retrySocket(data).catch(() => undefined)
      }
    },
    reopenSocket: () => listeners.reopenSocket(dependencies.config().data),
    close() {
      failures.close()
      return listeners.close()
    },
  }
}

const ASK_HOLDER_MS = 100

const NO_COMMANDS =
  'the admin commands (fencing-proxy show, release, backup …) cannot reach this proxy'

/** A disk that hangs counts as not writable. */
function isWritable(folder: string, clock: Clock): Promise<boolean> {
  // The trailing slash makes the check fail if `folder` is a file.
  const checked = access(`${folder}/`, constants.W_OK | constants.X_OK).then(
    () => true,
    () => false,
  )
  return resultWithin(clock, FOLDER_WITHIN_MS, checked, false)
}

function send(res: ServerResponse, { status, type, body }: ProbeResponse): void {
  res.writeHead(status, {
    ...PAGE_HEADERS,
    'Cache-Control': 'no-store',
    'Content-Type': type,
    'Content-Length': Buffer.byteLength(body),
  })
  res.end(body)
}
