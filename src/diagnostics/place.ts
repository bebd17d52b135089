import { quoted } from '../base/shell.ts'

/** The start of a command that must be told where the proxy is, and does not say so yet. */
const LACKS_PLACE = /^fencing-proxy (store resume|(?!serve|run|store)[a-z]+)\b(?! --(config|data) )/

/** Completes a command that a person may type next with `--data` and `--config`, so that it reaches the same proxy. */
export function withPlace(command: string, flags: readonly string[]): string {
  const words = flags.map((word) => (/^--(config|data)$/.test(word) ? word : quoted(word)))
  return command.replace(LACKS_PLACE, (start) => [start, ...words].join(' '))
}
