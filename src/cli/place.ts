/**
 * Adds `--config` and `--data` to the commands that messages suggest. The code that writes those
 * messages does not know where the proxy's files are.
 */
import { resolve } from 'node:path'
import { quoted } from '../base/shell.ts'

export interface Place {
  readonly config?: string | undefined
  readonly data?: string | undefined
  /** The store is not `fence.db` in `data`, which `--data` would select. */
  readonly isStoreElsewhere?: boolean
}

/** Skips a command that has its flags, such as one in an error from a running proxy. */
const COMMAND =
  /fencing-proxy (status|scopes|reload|backup(?= FILE)|restore|store (?:init|resume|schema|migrate))\b(?! --(?:config|data) )/g

/** Adds the flags with which each command in `message` works in any directory. */
export function completeCommands(message: string, place: Place): string {
  return message.replace(COMMAND, (command, name: string) => command + flagsOf(name, place))
}

function flagsOf(name: string, { config, data, isStoreElsewhere }: Place): string {
  const opensStore = ['restore', 'store init', 'store resume'].includes(name)
  if (opensStore && isStoreElsewhere !== true) return flag('config', config) + flag('data', data)
  const asksProxy = !opensStore && !name.startsWith('store ')
  return asksProxy && data !== undefined ? flag('data', data) : flag('config', config)
}

function flag(name: string, path: string | undefined): string {
  return path === undefined ? '' : ` --${name} ${quoted(resolve(path))}`
}
