/**
 * Converts CR and CRLF line ends to LF. Also replaces the no-break spaces that web pages put into
 * indentation and around values with plain spaces.
 */
export function plainWhitespace(text: string): string {
  const lines = text.replace(/\r\n?/g, '\n')
  if (!lines.includes('\u00a0')) return lines
  return lines.replace(/[ \u00a0]+/g, (spaces: string, start: number, all: string) => {
    const [before = '\n', after = '\n'] = [all[start - 1], all[start + spaces.length]]
    return '\n:-,'.includes(before) || '\n#'.includes(after) ? ' '.repeat(spaces.length) : spaces
  })
}
