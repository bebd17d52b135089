import type { IncomingMessage, RequestListener, Server, ServerResponse } from 'node:http'
import type { Clock } from '../base/clock.ts'
import type { Log } from '../base/log.ts'
import type { Metrics } from '../telemetry/metrics.ts'
import { PAGE } from '../base/paths.ts'
import type { Replica } from '../fence/replica/replica.ts'
import type { LeasableScopes } from '../routing/leasable.ts'
import { withoutOrigin } from '../http/target.ts'
import type { Store } from '../store/store.ts'
import { removeStaleBackups } from './backup.ts'
import { AdminListeners } from './listeners.ts'
import type { Replies } from './peers/local.ts'
import { Marks } from './queries/marks.ts'
import type { PeerClient } from './peers/client.ts'
import type { OverviewDependencies } from './queries/overview.ts'
import { PAGE_HEADERS, readPage } from './page.ts'
import { createProbes, reportFailure, type ProbeResponse } from './probes.ts'
import { createRoutes } from './routes.ts'
import type { Reloaded } from './views.ts'

export interface AdminDependencies extends Pick<OverviewDependencies, 'config' | 'stopping'> {
  readonly store: Store
  readonly replica: Replica
  /** What this replica knows and can do. */
  readonly local: Replies
  /** The other replicas, if the store is shared. */
  readonly others: PeerClient | undefined
  /** The scopes that routes can make. */
  readonly leasable: LeasableScopes
  readonly metrics: Metrics
  readonly log: Log
  readonly clock: Clock
  /** Reads the configuration again, as SIGHUP does. */
  readonly reload: (() => Promise<Reloaded>) | undefined
}

export interface Admin {
  /** The admin port. */
  readonly server: Server
  /** Opens the socket in the data folder. If that fails, it is logged, and the proxy does without. */
  openSocket(): Promise<void>
  close(): Promise<void>
}

/** The admin port and the admin socket. */
export function createAdmin(dependencies: AdminDependencies): Admin {
  const { store, log, clock } = dependencies
  const marks = new Marks(store, clock)
  const probes = createProbes({ ...dependencies, marks })
  const listeners = new AdminListeners((req, res) => {
    void respond(req, res).catch((error: unknown) => {
      const problem = reportFailure(log, error)
      send(res, { status: 500, type: 'application/problem+json', body: JSON.stringify(problem) })
    })
  })

  // Read now, because an upgrade may replace the files.
  const page = readPage(PAGE)
  // Built on first use: compiling the schemas is slow, and most proxies only get probes.
  let routes: Promise<RequestListener> | undefined

  const respond = async (req: IncomingMessage, res: ServerResponse) => {
    const isRead = req.method === 'GET' || req.method === 'HEAD'
    const path = withoutOrigin(req.url ?? '').replace(/\?.*/s, '')
    const probe = isRead ? probes.get(path) : undefined
    if (probe !== undefined) send(res, await probe())
    else (await (routes ??= createRoutes(dependencies, marks, listeners, page)))(req, res)
  }

  return {
    server: listeners.port,
    async openSocket() {
      const { data } = dependencies.config()
      try {
        await listeners.openSocket(data, clock)
        await removeStaleBackups(data)
      } catch (error) {
        log.warn(
          { event: 'admin_socket_missing', err: error },
          'the commands for operators (fencing-proxy show, release, backup …) cannot reach this proxy; all else works',
        )
      }
    },
    close: () => listeners.close(),
  }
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
