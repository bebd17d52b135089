import { HIDDEN } from './text.ts'

/** Quotes an argument so that no shell executes any part of it. */
export function quoted(word: string): string {
  if (/^[\w/.][\w/.:@%+,=-]*$/.test(word)) return word
  const text = word.toWellFormed()
  // Within single quotes, only fish treats \' and \\ as escapes. So both characters go in double
  // quotes.
  if (text.search(HIDDEN) === -1) return `'${text.replace(/['\\]+/g, doubleQuoted)}'`
  // Escape hidden characters, because some terminals act on control characters before a shell sees
  // the quotes. A shell without $'…', such as dash, reads the result as a single-quoted string, so
  // single quotes are escaped too.
  const escaped = text
    .replaceAll('\\', '\\x5c')
    .replaceAll("'", '\\x27')
    .replace(HIDDEN, (hidden) => encodeURIComponent(hidden).replaceAll('%', '\\x'))
  return `$'${escaped}'`
}

/** Closes a single-quoted string, adds `text` in double quotes, and reopens the string. */
function doubleQuoted(text: string): string {
  return `'"${text.replaceAll('\\', '\\\\')}"'`
}
