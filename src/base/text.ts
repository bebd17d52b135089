export function capitalized(text: string): string {
  return text.charAt(0).toUpperCase() + text.slice(1)
}

/**
 * Copies a string. In V8, a slice keeps its whole parent string alive, such as a header or a query.
 * A copy does not.
 */
export function ownCopy(text: string): string {
  return Buffer.from(text).toString()
}

/**
 * Matches the characters that must not reach a terminal or a web page from untrusted text: control
 * and invisible characters, including bidirectional marks, line breaks, joiners and unusual spaces.
 */
export const HIDDEN = /[\u2800\p{C}\p{Zl}\p{Zp}\p{Default_Ignorable_Code_Point}]|(?! )\p{Zs}/gu

/**
 * Matches a long run of combining marks, which would cover the neighbouring lines. The group
 * captures the first three, which may stay.
 */
export const PILED_UP = /(\p{M}{3})\p{M}+/gu

/** Escapes each UTF-16 code unit as JSON and YAML do: `\u001b`. */
export function unicodeEscaped(text: string): string {
  return text.replace(/[^]/g, (unit) => `\\u${unit.charCodeAt(0).toString(16).padStart(4, '0')}`)
}
