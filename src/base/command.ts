/** The commands that messages suggest. Their authors do not know where the proxy's files are. */
import { quoted } from './shell.ts'

export interface Command {
  /** Such as `status` or `store resume`. */
  readonly name: string
  /** What follows the flags of the place, as shell text. */
  readonly rest?: string
}

/** The flags with which a command works in any directory: `--config FILE`, then `--data DIR`. */
export interface Place {
  /** For a command that asks the running proxy. */
  readonly proxy?: readonly string[] | undefined
  /** For a command that opens the store itself. */
  readonly store?: readonly string[] | undefined
  /** For one of the `REMOTE_COMMANDS`, if the reader has used `--url`. */
  readonly remote?: readonly string[] | undefined
}

/** The commands that take `--url`. */
export const REMOTE_COMMANDS = ['status', 'scopes', 'show', 'history', 'release', 'unblock']

/** A message of one line, with the commands in it. */
export type Line = readonly (string | Command)[]

/** A string is not one of our commands, or is complete already, and stays as it is. */
export function commandLine(command: Command | string, place: Place = {}): string {
  if (typeof command === 'string') return command
  const { name, rest } = command
  const start = shellWords(flagsOf(name, place))
  return ['fencing-proxy', name, start, rest].filter(Boolean).join(' ')
}

function flagsOf(name: string, { proxy = [], store = [], remote }: Place): readonly string[] {
  if (remote !== undefined && REMOTE_COMMANDS.includes(name)) return remote
  // These two work on a shared store, and have no `--data`.
  if (name === 'store migrate' || name === 'store schema')
    return store[0] === '--config' ? store.slice(0, 2) : []
  return name === 'restore' || name === 'reset' || name.startsWith('store ') ? store : proxy
}

export function showLine(line: Line, place?: Place): string {
  return line.map((part) => commandLine(part, place)).join('')
}

export function shellWords(words: readonly string[]): string {
  return words.map((word) => (/^--[a-z-]*$/.test(word) ? word : quoted(word))).join(' ')
}
