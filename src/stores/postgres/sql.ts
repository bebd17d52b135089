/**
 * A template tag for SQL that is built from parts. It drops the line break at the start, and
 * indents each part like the line on which it stands. So the printed schema shows its structure. It
 * escapes nothing.
 */
export function sql(texts: TemplateStringsArray, ...parts: (string | number | bigint)[]): string {
  let result = texts[0] ?? ''
  for (const [i, part] of parts.entries()) {
    const line = result.slice(result.lastIndexOf('\n') + 1)
    const indent = ' '.repeat(line.length - line.trimStart().length)
    result += String(part).replace(/\n(?=.)/g, `\n${indent}`) + (texts[i + 1] ?? '')
  }
  return result.trim()
}
