/**
 * Reads connection settings from a mounted Kubernetes Secret, which has one file for each value.
 * The file names follow the Service Binding specification and TLS Secrets. The files are read again
 * for each connection, because passwords and certificates rotate.
 */
import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { codeOf } from '../base/errors.ts'
import { readAsciiFile, readRegularFile } from '../base/regular-file.ts'
import { describePath, readFailureAt } from '../base/secrets.ts'
import { StoreError, UnreadableSettingError } from '../core/store/store.ts'

/** Paths of PEM files. */
export interface TlsFiles {
  readonly ca?: string
  readonly cert?: string
  readonly key?: string
  readonly serverName?: string
}

/** Reads the file or folder that a setting refers to. Rejects with a `StoreError`. */
export async function readSetting<T>(
  setting: string,
  path: string,
  read: (path: string) => Promise<T>,
): Promise<T> {
  return read(path).catch((error: unknown) => {
    throw unreadable(setting, path, error)
  })
}

/**
 * Copies only the code of Node's error. Attaching that error as the cause would reveal the path.
 */
function unreadable(setting: string, path: string, error: unknown): StoreError {
  const message = `${setting} ${readFailureAt(path, error)}`
  return Object.assign(new UnreadableSettingError(message), { code: codeOf(error) })
}

/**
 * Returns an error that reports `problem` in the folder `store.secret`, or that the folder does not
 * exist.
 */
export function invalidSecret(folder: string, problem: string): StoreError {
  const cause = existsSync(folder) ? `${problem}. Correct the Secret` : 'does not exist'
  return new StoreError(`store.secret: ${describePath(folder, cause, 'folder')}`)
}

/** Returns '' for a missing file. Strips trailing line breaks, which are usually accidental. */
export async function readValue(
  folder: string,
  name: string,
  read = readRegularFile,
): Promise<string> {
  try {
    return (await read(join(folder, name))).replace(/[\r\n]+$/, '')
  } catch (error) {
    if (codeOf(error) === 'ENOENT') return ''
    throw unreadable('store.secret', join(folder, name), error)
  }
}

/** Finds the TLS files in the folder. Those in `given` take precedence. */
export async function findTlsFiles(folder: string, given: TlsFiles = {}): Promise<TlsFiles> {
  const has = async (name: string) => (await readValue(folder, name, readAsciiFile)) !== ''
  return {
    ...((await has('ca.crt')) && { ca: join(folder, 'ca.crt') }),
    ...((await has('tls.crt')) && { cert: join(folder, 'tls.crt'), key: join(folder, 'tls.key') }),
    ...given,
  }
}
