/** What the admin commands share: the connection to the proxy, and the reporting of failures. */
import type { Writable } from 'node:stream'
import { commandLine, type Command as Suggested, type Place } from '../../../base/command.ts'
import { placeOf } from '../../place.ts'
import { foldersOf, type DataDirFlags } from '../../data-dir.ts'
import { showExplanation } from '../../output/explanation.ts'
import { paragraph, type Screen } from '../../output/layout.ts'
import { sanitize, sanitizedJson } from '../../output/sanitize.ts'
import { CommandError, RefusedError, AdminClient } from '../../admin-client.ts'

export interface AdminHost {
  readonly env: NodeJS.ProcessEnv
  readonly screen: Screen
  readonly output: Writable & { readonly fd?: number }
  /** Called before a command does anything. */
  begin(): void
  /** Calls `clean` when the process exits. */
  onExit(clean: () => void): void
  /** Resolves when the output can take more. */
  print(text: string): Promise<void>
  /** Prints a message to standard error. */
  note(text: string): void
  /** Reports a failure. `usage` means that the command line was invalid. */
  fail(kind: 'usage' | 'failed', message?: string): void
}

export interface AdminFlags extends DataDirFlags {
  readonly json?: true
}

export interface AdminRun {
  readonly host: AdminHost
  readonly proxy: AdminClient
  readonly place: Place
}

export async function runAdminCommand(
  host: AdminHost,
  flags: DataDirFlags,
  use: (run: AdminRun) => Promise<void>,
): Promise<void> {
  host.begin()
  const place = placeOf(flags)
  try {
    await use({ host, proxy: new AdminClient(foldersOf(flags, host.env)), place })
  } catch (error) {
    if (!(error instanceof CommandError)) throw error
    host.fail(error.isUsage ? 'usage' : 'failed', showExplanation(error.explanation, place))
    if (!(error instanceof RefusedError) || error.status !== 404) return
    host.note(`To see all scopes: ${commandLine({ name: 'scopes' }, place)}`)
  }
}

export function suggest({ host, place }: AdminRun, what: string, next: Suggested): void {
  host.note(`${what}: ${commandLine(next, place)}`)
}

export const PAGE_SIZE = 1000

/** Says why the output is incomplete. Returns true if nothing is missing. */
export function noteTroubles(host: AdminHost, troubles: Iterable<string | undefined>): boolean {
  const all = [...new Set(troubles)].filter((trouble) => trouble !== undefined)
  for (const trouble of all) host.note(`This may be incomplete: ${sanitize(trouble)}.`)
  return all.length === 0
}

/** Formats the next items of a streamed JSON array. `listed` counts the items already printed. */
export function jsonItems(items: readonly object[], listed: number): string {
  const lines = items.map((item, i) => `${listed + i === 0 ? '' : ','}\n${sanitizedJson(item)}`)
  return lines.join('')
}

export const scopePath = (scope: string) => `/scopes/${encodeURIComponent(scope)}`

export const inLines = (texts: readonly string[], screen: Screen) =>
  texts.map((text) => paragraph([text], screen)).join('')
