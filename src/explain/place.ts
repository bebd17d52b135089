import { quoted } from '../base/shell.ts'

/**
 * Matches the start of a command that needs `--config` or `--data` to find the proxy, if neither
 * flag follows.
 */
const LACKS_PLACE = /^fencing-proxy (store resume|(?!serve|run|store)[a-z]+)\b(?! --(config|data) )/

/**
 * Inserts `flags` (`--data`, `--config` and their values) into a suggested command, so that the
 * command reaches the same proxy.
 */
export function withPlace(command: string, flags: readonly string[]): string {
  const words = flags.map((word) => (/^--(config|data)$/.test(word) ? word : quoted(word)))
  return command.replace(LACKS_PLACE, (start) => [start, ...words].join(' '))
}
