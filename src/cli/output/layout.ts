/** Lays out and sanitizes text for a terminal, a file or a pipe. Pure. */
import { styleText } from 'node:util'
import stringWidth from 'string-width'
import wrapAnsi from 'wrap-ansi'
import type { Column, Piece, RichText } from '../../explain/words.ts'
import { sanitize } from './sanitize.ts'

export interface Screen {
  /** Undefined if the output is not a terminal. Then nothing is truncated or wrapped. */
  readonly columns: number | undefined
  readonly colours: boolean
}

const STYLES = { strong: 'bold', faint: 'dim', wait: 'yellow', refused: 'red' } as const

function paint(text: string, piece: Piece, { colours }: Screen): string {
  if (!colours || typeof piece === 'string' || text === '') return text
  return styleText(STYLES[piece.is], text, { validateStream: false })
}

const textOf = (piece: Piece) => sanitize(typeof piece === 'string' ? piece : piece.text)

/** An indented paragraph. Very long names are truncated in the middle. */
export function paragraph(words: RichText, screen: Screen, indent = ''): string {
  const { columns } = screen
  const longest = columns === undefined ? Infinity : columns * 2
  const text = words.map((piece) => paint(cut(textOf(piece), longest), piece, screen)).join('')
  const lines =
    columns === undefined
      ? text
      : wrapAnsi(text, Math.max(columns - indent.length, MIN_WIDTH), { hard: true })
  return lines.replace(/^/gm, indent) + '\n'
}

/** A title and its body, after an empty line. Nothing if the body is empty. */
export function section(title: string, body: string, screen: Screen): string {
  return body === '' ? '' : `\n${paragraph([{ text: title, is: 'strong' }], screen)}${body}`
}

/** Text is never wrapped to fewer columns, because it would be unreadable. */
const MIN_WIDTH = 20

const GAP = '  '
/** The maximum width of a column outside a terminal. Longer cells overflow their column. */
const WIDEST = 60

/**
 * Returns a function that lays rows out in columns. It can be called again with more rows, and
 * prints the titles only once, before the first row.
 */
export function table(columns: readonly Column[], screen: Screen, indent = '') {
  const heads = columns.map(({ title }) => title)
  let widths = columns.map(() => 0)
  let isFirst = true
  return (rows: readonly RichText[]): string => {
    if (rows.length === 0) return ''
    const texts = rows.map((row) => row.map(textOf))
    widths = widths.map((width, i) =>
      texts.reduce((most, row) => Math.max(most, stringWidth(row[i] ?? '')), width),
    )
    const needed = widths.map((width, i) =>
      width === 0 ? 0 : Math.max(width, stringWidth(heads[i] ?? '')),
    )
    const fitted = fit(columns, needed, screen, indent.length)
    const shown = columns.flatMap((_, i) => (fitted[i] === undefined ? [] : [i]))
    const line = (pieces: readonly Piece[], cells: readonly string[]) =>
      shown
        .map((i) => {
          const width = fitted[i] ?? 0
          const text = screen.columns === undefined ? (cells[i] ?? '') : cut(cells[i] ?? '', width)
          const blank = ' '.repeat(Math.max(width - stringWidth(text), 0))
          const painted = paint(text, pieces[i] ?? '', screen)
          return columns[i]?.align === 'right' ? blank + painted : painted + blank
        })
        .join(GAP)
        .trimEnd()
    const titles = heads.map((text) => ({ text, is: 'faint' as const }))
    const head = isFirst ? [line(titles, heads)] : []
    isFirst = false
    const lines = [...head, ...rows.map((row, i) => line(row, texts[i] ?? []))]
    return lines.map((text) => `${indent}${text}\n`).join('')
  }
}

/**
 * Returns the width of each column, or undefined for a column that is omitted. Empty columns are
 * always omitted.
 */
function fit(
  columns: readonly Column[],
  widths: readonly number[],
  screen: Screen,
  indent: number,
): (number | undefined)[] {
  const fitted = widths.map((width) => (width === 0 ? undefined : width))
  if (screen.columns === undefined) return fitted.map((width) => width && Math.min(width, WIDEST))
  const space = screen.columns - indent
  const over = (of: readonly (number | undefined)[]) => {
    const shown = of.filter((width) => width !== undefined)
    return shown.reduce((sum, width) => sum + width + GAP.length, -GAP.length) - space
  }
  const least = (i: number) => Math.min(columns[i]?.atLeast ?? Infinity, widths[i] ?? 0)
  const spare = columns
    .map((column, i) => ({ i, spare: column.spare ?? 0 }))
    .filter((column) => column.spare > 0)
    .sort((a, b) => b.spare - a.spare)
  const rank = (i: number) => Number(columns[i]?.spare !== undefined)
  for (const { i } of spare) {
    if (over(fitted.map((width, at) => width && least(at))) <= 0) break
    fitted[i] = undefined
  }
  // Optional columns shrink first, then the widest.
  for (let excess = over(fitted); excess > 0; excess = over(fitted)) {
    const [widest] = fitted
      .map((width = 0, i) => ({ i, width }))
      .filter(({ i, width }) => width > least(i))
      .sort((a, b) => rank(b.i) - rank(a.i) || b.width - a.width)
    if (widest === undefined) break
    fitted[widest.i] = widest.width - 1
  }
  return fitted
}

const letters = new Intl.Segmenter()

/** Cuts the middle out of a text that is wider than `width`: both ends of a path matter. */
export function cut(text: string, width: number): string {
  if (text.length <= width / 2 || stringWidth(text) <= width) return text
  const half = Math.floor((width - 1) / 2)
  const take = (part: readonly string[], most: number) => {
    let taken = 0
    return part.filter((letter) => (taken += stringWidth(letter)) <= most)
  }
  // Segments only the two ends, allowing 12 code units for each grapheme.
  const [start, end] = [text.slice(0, width * 12), text.slice(-width * 12)].map((part) =>
    Array.from(letters.segment(part), ({ segment }) => segment),
  )
  const head = take(start ?? [], width - 1 - half)
  const tail = take((end ?? []).toReversed(), half).toReversed()
  return `${head.join('')}…${tail.join('')}`
}
