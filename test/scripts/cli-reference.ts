/**
 * Fills the option tables of the command reference from the program's own help.
 *
 * A comment such as `<!-- options: serve, check -->` marks a table. The table lists the options that
 * all these commands share, except those that an earlier table has listed for them. If their
 * help texts for an option differ, the table shows that of the first command.
 */
import { execFileSync } from 'node:child_process'
import { version } from '../../src/base/version.ts'
import { CLI } from '../support/built.ts'

export const CLI_REFERENCE = 'docs/reference/cli.md'

const MARKED_TABLE = /^<!-- options: (.+) -->\n(?:\n(?:\|.*\n)+)?/gm

/** A flag, path, URL, variable, setting or quoted example. Markdown could mangle these as plain text. */
const CODE =
  /(?<=^|[ (])(?:["'`]([^"'`]+)["'`]|(?:--|\$|[\w:]*[/_]|\w+\.)[\w./:-]*\w)(?=$|[ ,;:)])/g

/** For each command, such as `store resume`, one table row for each of its options. */
export type OptionRows = ReadonlyMap<string, readonly string[]>

/** Reads the man page of the built program, which contains the help of every command. */
export function readOptionRows(): OptionRows {
  const manual = execFileSync(process.execPath, [CLI, 'manual'], { encoding: 'utf8' })
    .replaceAll('\\-', '-')
    // A release should not have to regenerate the page.
    .replaceAll(`fencing-proxy:${version()}`, 'fencing-proxy:VERSION')
  const [, ...sections] = manual.split(/^\.SS fencing-proxy /m)
  return new Map(sections.map((text) => [text.slice(0, text.indexOf(' [')), rowsOf(text)]))
}

function rowsOf(section: string): string[] {
  const options = section.matchAll(/^\.TP\n\\fB(.*)\\fR\n(.*)$/gm)
  return Array.from(options, ([, flags = '', help = '']) => {
    const meaning = help
      .replace(CODE, (text, quoted: string | undefined) => `\`${quoted ?? text}\``)
      .replace(/^[a-z]/, (letter) => letter.toUpperCase())
    return `| \`${flags}\` | ${meaning} |\n`
  })
}

function byFlags(rows: readonly string[]): Map<string, string> {
  return new Map(rows.map((row) => [row.slice(0, row.indexOf(' | ')), row]))
}

/** @throws if a table would be empty, or if an option would be in no table. */
export function fillOptionTables(page: string, options: OptionRows): string {
  const unlisted = new Map(Array.from(options, ([command, rows]) => [command, byFlags(rows)]))
  const filled = page.replace(MARKED_TABLE, (_, commands: string) => {
    const maps = commands.split(', ').map((command) => unlisted.get(command) ?? byFlags([]))
    const shared = [...(maps[0] ?? [])].filter(([flags]) => maps.every((map) => map.has(flags)))
    if (shared.length === 0) throw new Error(`${CLI_REFERENCE}: no options remain for ${commands}`)
    for (const map of maps) for (const [flags] of shared) map.delete(flags)
    const body = shared.map(([, row]) => row).join('')
    return `<!-- options: ${commands} -->\n\n| Option | Meaning |\n|---|---|\n${body}`
  })
  for (const [command, rows] of unlisted) {
    if (rows.size > 0) throw new Error(`${CLI_REFERENCE} needs <!-- options: ${command} -->`)
  }
  return filled
}
