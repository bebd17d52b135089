/** Where the proxy listens, and where other replicas reach it. */
import type { Server } from 'node:http'
import type { Config } from '../config/config.ts'
import { listen, ListenError, type InheritedSocket } from '../http/net/sockets.ts'
import { StartError } from './errors.ts'

/** Of the sockets from systemd, the one named `admin` is the admin port. */
export function isDataSocket({ name }: InheritedSocket): boolean {
  return name !== 'admin'
}

/** Sockets from systemd replace `listen` and `admin`. */
export function listenAddressesOf(config: Config, inherited: readonly InheritedSocket[]) {
  const data = inherited.filter(isDataSocket)
  const [admin = config.admin, another] = inherited.filter((socket) => !isDataSocket(socket))
  if (another !== undefined) {
    throw new StartError('systemd passed several sockets with the name admin; keep one')
  }
  return { data: data.length > 0 ? data : [config.listen], admin }
}

/** Makes `server` listen. Rejects with a `StartError` that mentions the setting `key`. */
export async function listenAt(
  key: string,
  server: Server,
  address: Parameters<typeof listen>[1],
): Promise<void> {
  try {
    await listen(server, address)
  } catch (error) {
    throw error instanceof ListenError ? new StartError(`${key}: ${error.message}`) : error
  }
}

/** Where other replicas reach the data port, which listens on `address`. */
export function advertised({ advertise, tls }: Config, address: string): string | undefined {
  if (advertise === undefined) return undefined
  const { host, port } = advertise
  const name = host.includes(':') ? `[${host}]` : host
  return `${tls === undefined ? '' : 'https://'}${name}:${port === 0 ? address.replace(/.*:/, '') : port}`
}
