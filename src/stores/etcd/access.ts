import { createSecureContext, type ConnectionOptions } from 'node:tls'
import { readAsciiFile, readRegularFile } from '../../base/regular-file.ts'
import { findTlsFiles, invalidSecret, readSetting, readValue, type TlsFiles } from '../secret.ts'
import { StoreError } from '../../core/store/store.ts'

/** The files that these settings refer to are read again for each connection. */
export interface EtcdSettings {
  /** Such as `https://etcd-0:2379`. */
  readonly endpoints?: readonly string[]
  readonly prefix: string
  readonly username?: string
  readonly passwordFile?: string
  /**
   * A directory with one file for each value. Replaces `endpoints`, `username` and `passwordFile`.
   */
  readonly secret?: string
  readonly tls?: TlsFiles
  /** Extends the time limit for connecting, if it is longer than the default limit. */
  readonly sessionTtlMs?: number
}

/** The current endpoints and credentials, from the settings or from `secret`. */
export interface Access {
  readonly endpoints: readonly string[]
  /** Empty if no login is needed. */
  readonly username: string
  readonly password: string
  readonly tls: ConnectionOptions
}

/** Rejects with a `StoreError` that names the setting whose file cannot be used. */
export async function readAccess(settings: EtcdSettings): Promise<Access> {
  const { endpoints = [], username = '', passwordFile, secret, tls = {} } = settings
  if (secret !== undefined) return readSecret(secret, tls)
  const text =
    passwordFile === undefined
      ? ''
      : await readSetting('store.passwordFile', passwordFile, readRegularFile)
  return { endpoints, username, password: text.replace(/\r?\n$/, ''), tls: await readTls(tls) }
}

async function readSecret(folder: string, given: TlsFiles): Promise<Access> {
  const endpoints = (await readValue(folder, 'endpoints')).split(/[,\s]+/).filter(Boolean)
  const tls = await findTlsFiles(folder, given)
  const scheme = tls.ca === undefined ? 'http' : 'https'
  const isWrong = (text: string) => !text.startsWith(scheme) || !URL.canParse(text)
  if (endpoints.length === 0 || endpoints.some(isWrong)) {
    throw invalidSecret(
      folder,
      `has no valid file endpoints. That file must have URLs such as ${scheme}://etcd-0:2379, separated by commas`,
    )
  }
  const username = await readValue(folder, 'username')
  const password = await readValue(folder, 'password')
  return { endpoints, username, password, tls: await readTls(tls) }
}

async function readTls({ ca, cert, key, serverName }: TlsFiles): Promise<ConnectionOptions> {
  const files = {
    ...(ca !== undefined && { ca: await readPem('tls.ca', ca) }),
    ...(cert !== undefined && { cert: await readPem('tls.cert', cert) }),
    ...(key !== undefined && { key: await readPem('tls.key', key) }),
  }
  try {
    return {
      ...(Object.keys(files).length > 0 && { secureContext: createSecureContext(files) }),
      ...(serverName !== undefined && { servername: serverName }),
    }
  } catch (error) {
    throw new StoreError(`store.tls cannot be used: ${String(error)}`, { cause: error })
  }
}

/**
 * Rejects a file without PEM data. Node would ignore an empty `ca` file, and trust all public
 * authorities.
 */
async function readPem(setting: string, path: string): Promise<string> {
  const text = await readSetting(`store.${setting}`, path, readAsciiFile)
  if (text.includes('-----BEGIN ')) return text
  throw new StoreError(`store.${setting} (${path}) is not a PEM file`)
}
