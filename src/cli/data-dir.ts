/** Finds the data directory of a running proxy. */
import { existsSync } from 'node:fs'
import { DATA, dataFolderOf, type DataFolder } from '../config/config.ts'
import { formatConfigError } from '../config/errors.ts'
import { findUnexpanded, refusalOf } from '../config/unexpanded.ts'
import { INSTALLED_DATA } from '../config/volume.ts'
import { CommandError } from './admin-client.ts'

export interface DataDirFlags {
  readonly config?: string | undefined
  readonly data?: string | undefined
}

/** Directories that may hold the admin socket. The first that exists is used. */
export function foldersOf({ config, data }: DataDirFlags, env: NodeJS.ProcessEnv): DataFolder[] {
  const folder = dataFolderOf({ file: config, env, flags: { data } })
  if (folder === undefined) {
    return [
      { path: DATA, from: 'the default' },
      { path: INSTALLED_DATA, from: 'where the image and the systemd unit have it' },
    ]
  }
  if ('allowed' in folder) {
    throw new CommandError(`${formatConfigError(folder)}. Name the data directory with --data DIR`, true) // prettier-ignore
  }
  const syntax = findUnexpanded(folder.path)
  if (syntax !== undefined && !existsSync(folder.path)) {
    throw new CommandError(
      `the directory ${folder.path} (${folder.from}) ${refusalOf(syntax)}`,
      true,
    )
  }
  return [folder]
}
