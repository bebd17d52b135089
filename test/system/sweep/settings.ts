/** The settings that all proxies of a run have, and those that a reload brings. */
import path from 'node:path'
import type { FileSettings } from '../../../src/config/config.ts'
import { SHORT_WAITS } from '../../support/program.ts'
import type { Api } from './api.ts'
import type { Servers, Setup } from './setups.ts'

/** Half the default, because each stop with a request that hangs takes this long. */
export const SHUTDOWN_TIMEOUT_MS = 15_000

const OLD_HOST = 'old.example'
export const NEW_HOST = 'new.example'

export function settingsOf({ hasLeases, hasExtras }: Setup, servers: Servers, api: Api) {
  const { file } = servers.certificate
  const plain = {
    upstream: { url: `http://127.0.0.1:${api.port}`, host: OLD_HOST, ...SHORT_WAITS.upstream },
    routes: [{ path: '/jobs/{job}/**' }],
    fence: SHORT_WAITS.fence,
    shutdownTimeout: `${SHUTDOWN_TIMEOUT_MS}ms`,
    ...(hasLeases && { leases: {} }),
  } satisfies Partial<FileSettings>
  if (!hasExtras) return plain
  return {
    ...plain,
    upstream: { ...plain.upstream, url: `https://localhost:${api.port}`, tls: { ca: file } },
    tls: { cert: file, key: path.join(servers.secrets, 'tls.key') },
    clients: [{ name: 'workers', keyFile: servers.keyFile, scopes: ['/jobs'] }],
    fence: { ...plain.fence, buffer: '8MB' },
  } satisfies Partial<FileSettings>
}

/** A client can see each of these changes, except the longer `settle`, which the store must record. */
export function changesOf({
  upstream,
  fence,
}: ReturnType<typeof settingsOf>): Partial<FileSettings> {
  return {
    upstream: { ...upstream, host: NEW_HOST },
    unmatchedWrites: 'pass',
    maxHeaderSize: '8KB',
    fence: { ...fence, settle: '100ms' },
  }
}
