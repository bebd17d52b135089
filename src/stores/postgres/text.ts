/** Escapes U+0000, which PostgreSQL cannot store in text. Preserves sort order and prefixes. */
export function encode(text: string): string {
  return text
    .toWellFormed()
    .replace(/[\0\x01]/g, (character) => (character === '\0' ? '\x01\x01' : '\x01\x02'))
}

export function decode(text: string): string {
  return text.replace(/\x01[\x01\x02]/g, (pair) => (pair === '\x01\x01' ? '\0' : '\x01'))
}

/** SQL for a time in ms since 1970. */
export function ms(column: string): string {
  return `round(extract(epoch FROM ${column}) * 1000)::text`
}
