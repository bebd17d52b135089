/**
 * The setting `listen`. Its host defaults to loopback, because the proxy would otherwise publish an
 * API that listens only there. Pure.
 */
import { describeFound, type ConfigError } from './errors.ts'
import { storeType, valueAt } from './explain.ts'
import type { RawSettings, Sources } from './sources.ts'
import { addressOrSocket, isPortAlone, LOOPBACK } from './values.ts'

/**
 * Set by the Dockerfile. FENCING_PROXY_LISTEN would override the file, and the image's command is
 * replaced by any argument. It is no setting, so its name lacks the prefix FENCING_PROXY_.
 */
const IMAGE_VARIABLE = 'FENCING_IMAGE'

export const ADDRESS =
  'must be host:port, such as 127.0.0.1:8080, [::1]:8080, or 0.0.0.0:8080 for every address'
const LISTEN = `${ADDRESS}; or a Unix socket, unix:/run/jobs/fence.sock, with a path of up to 107 bytes`

const NEEDS_HOST =
  'must be given with a host if the store is shared, because replicas on other machines cannot reach the default, 127.0.0.1; use an address of this machine, such as 10.0.0.7:8080, or 0.0.0.0:8080 for every address'

export function listenSetting(defaultHost: string) {
  return addressOrSocket(LISTEN, defaultHost).prefault(`${defaultHost}:8080`)
}

/**
 * A container's loopback address cannot be reached through a published port. A process that ignores
 * `listen` does not know its address, and so must not advertise loopback to other replicas.
 */
export function defaultHostOf({ env, ignoresListen = false }: Sources): string {
  return ignoresListen || env[IMAGE_VARIABLE] === 'true' ? '0.0.0.0' : LOOPBACK
}

export function listensInImage({ env, ignoresListen = false }: Sources): boolean {
  return !ignoresListen && env[IMAGE_VARIABLE] === 'true'
}

/** Refuses a replica that would be on loopback only by default. It would advertise that address. */
export function unreachableReplica(given: RawSettings, defaultHost: string): ConfigError[] {
  if (defaultHost !== LOOPBACK || storeType(given) === 'sqlite') return []
  const path = ['listen']
  const listen = valueAt(given.settings, path)
  const lacksHost = listen === undefined || (typeof listen === 'string' && isPortAlone(listen))
  if (!lacksHost) return []
  const from = listen === undefined ? '' : given.from(path)
  return [{ path: 'listen', from, found: describeFound(listen, path), allowed: NEEDS_HOST }]
}
