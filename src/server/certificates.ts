/** Reads and watches the PEM files and key files that the configuration names. */
import type { Conditions } from '../model/conditions.ts'
import type { Config } from '../config/config.ts'
import { CertificateError, readPem, type Pem, type ServerTls } from '../http/net/certificate.ts'
import type { ClientKeys } from '../http/permissions.ts'
import type { UpstreamTls } from '../core/proxy/upstream/exchange.ts'
import type { Builders } from './builders.ts'
import { readClientKeys, watchClientKeys } from './client-keys.ts'
import { StartError } from './errors.ts'

/** The loaded contents of the PEM files and key files. */
export interface Certificates {
  readonly port: ServerTls | undefined
  readonly upstream: UpstreamTls | undefined
  readonly clientKeys: ClientKeys
}

/** Rejects with a `StartError`. */
export async function readCertificates(config: Config): Promise<Certificates> {
  const { tls, upstream } = config
  return {
    port: tls && (await readTls('tls', tls)),
    upstream: upstream.tls && (await readTls('upstream.tls', upstream.tls)),
    clientKeys: await readClientKeys(config),
  }
}

async function readTls<F extends Pem>(key: string, files: F): Promise<F> {
  return readPem(files).catch((error: unknown) => {
    if (!(error instanceof CertificateError)) throw error
    throw new StartError(`${key}.${error.setting}: ${error.message}`)
  })
}

/** Calls `renewed` when the files differ from `current`. Returns a function that stops watching. */
export function watchCertificates(
  { tls, upstream }: Config,
  current: Certificates,
  { watchPem }: Builders,
  conditions: Conditions,
  renewed: (changed: Partial<Certificates>) => void,
): () => void {
  const stops = [
    tls && current.port && watchPem(tls, current.port, conditions, (port) => renewed({ port })),
    upstream.tls &&
      current.upstream &&
      watchPem(upstream.tls, current.upstream, conditions, (upstream) => renewed({ upstream })),
    watchClientKeys(current.clientKeys, conditions, (clientKeys) => renewed({ clientKeys })),
  ]
  return () => stops.forEach((stop) => stop?.())
}
