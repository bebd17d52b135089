/** Finds the data directory of a running proxy. */
import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { SOCKET } from '../admin/socket-path.ts'
import { DATA, dataFolderOf, type DataFolder } from '../config/config.ts'
import { formatConfigError } from '../config/errors.ts'
import { findUnexpanded, explainUnexpanded } from '../config/unexpanded.ts'
import { INSTALLED_DATA, STORE_FILE, SUB_PATH } from '../config/volume.ts'
import { CommandError } from './admin-client.ts'

export interface DataDirFlags {
  readonly config?: string | undefined
  readonly data?: string | undefined
}

/** The help for `--data`, in a command that looks for a proxy's files. */
export const DATA_HELP = `the data directory (default: ${DATA}, or else ${INSTALLED_DATA})`

/** Whether a proxy has used this directory. Many other programs have one called `data`. */
export function isDataDir(folder: string): boolean {
  const names = [STORE_FILE, join(SUB_PATH, STORE_FILE), 'history.db', SOCKET]
  return names.some((name) => existsSync(join(folder, name)))
}

/** Directories that may hold the admin socket, in the order in which they are tried. */
export function foldersOf({ config, data }: DataDirFlags, env: NodeJS.ProcessEnv): DataFolder[] {
  const folder = dataFolderOf({ file: config, env, flags: { data } })
  if (folder === undefined) {
    return [
      { path: DATA, from: 'the default' },
      { path: INSTALLED_DATA, from: 'where the image and the systemd unit have it' },
    ]
  }
  if ('allowed' in folder) {
    throw new CommandError(
      `${formatConfigError(folder)}. Name the data directory with --data DIR`,
      true,
    )
  }
  const syntax = findUnexpanded(folder.path)
  if (syntax !== undefined && !existsSync(folder.path)) {
    throw new CommandError(
      `the directory ${folder.path} (${folder.from}) ${explainUnexpanded(syntax)}`,
      true,
    )
  }
  return [folder]
}
