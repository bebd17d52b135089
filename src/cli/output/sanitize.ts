/**
 * Sanitizes names for a terminal. Clients choose scopes, holder names, paths and request ids, and escape sequences
 * in them could erase or forge lines. Pure.
 */

/** Control and invisible characters, including bidirectional marks, line breaks, joiners and unusual spaces. */
const UNPLAIN = /[\u2800\p{C}\p{Zl}\p{Zp}\p{Default_Ignorable_Code_Point}]|(?! )\p{Zs}/gu

/** Stacked combining marks cover the lines above. No language needs more than a few. */
const PILE = /(\p{M}{4})\p{M}+/gu

/** Letters of scripts that run from right to left. */
const RIGHT_TO_LEFT =
  /[\u0590-\u08ff\ufb1d-\ufdff\ufe70-\ufeff\u{10800}-\u{10fff}\u{1e800}-\u{1efff}]/u

/** Without it, numbers that follow text from right to left would be shown before it. */
const LEFT_TO_RIGHT_MARK = '\u200e'

/** `text` on one line, with `\u{1b}` for an escape character. */
export function sanitize(text: string): string {
  if (/^[ -~]*$/.test(text)) return text
  const visible = text.replace(PILE, '$1…').replace(UNPLAIN, escaped)
  return RIGHT_TO_LEFT.test(visible) ? visible + LEFT_TO_RIGHT_MARK : visible
}

function escaped(character: string): string {
  return `\\u{${(character.codePointAt(0) ?? 0).toString(16)}}`
}

/** JSON that is safe for a terminal. `JSON.stringify` escapes only the control characters below U+0020. */
export function sanitizedJson(value: unknown): string {
  return JSON.stringify(value).replace(UNPLAIN, (character) =>
    Array.from(
      { length: character.length },
      (_, i) => `\\u${character.charCodeAt(i).toString(16).padStart(4, '0')}`,
    ).join(''),
  )
}
