/**
 * Reads connection settings from a mounted Kubernetes Secret, which has one file for each value. The file names
 * follow the Service Binding specification and TLS Secrets. The files are read again for each connection,
 * because passwords and certificates rotate.
 */
import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { codeOf } from '../base/errors.ts'
import { decodeText } from '../base/text-file.ts'
import { StoreError } from '../core/store/store.ts'

/** Paths of PEM files. */
export interface TlsFiles {
  readonly ca?: string
  readonly cert?: string
  readonly key?: string
  readonly serverName?: string
}

/** Returns '' for a missing file. Strips trailing line breaks, which are usually accidental. */
export async function readValue(folder: string, name: string): Promise<string> {
  try {
    return decodeText(await readFile(join(folder, name))).replace(/[\r\n]+$/, '')
  } catch (error) {
    if (codeOf(error) === 'ENOENT') return ''
    throw new StoreError(`store.secret: ${String(error)}`, { cause: error })
  }
}

/** Finds the TLS files in the folder. Those in `given` take precedence. */
export async function findTlsFiles(folder: string, given: TlsFiles = {}): Promise<TlsFiles> {
  const has = async (name: string) => (await readValue(folder, name)) !== ''
  return {
    ...((await has('ca.crt')) && { ca: join(folder, 'ca.crt') }),
    ...((await has('tls.crt')) && { cert: join(folder, 'tls.crt'), key: join(folder, 'tls.key') }),
    ...given,
  }
}
