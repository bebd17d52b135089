/** Styled text, and tables of it. */
import type { Column, RichText } from '../explain/words.ts'

interface TableProps {
  readonly label: string
  readonly columns: readonly Column[]
  readonly rows: readonly RichText[]
}

/**
 * A table that scrolls sideways if it is too wide, also by keyboard. Leaves out empty columns. In a
 * narrow space, page.css wraps each row instead, and labels its cells with `data-title`.
 */
export function Table({ label, columns, rows }: TableProps) {
  const shown = [...columns.entries()].filter(([i]) => rows.some((row) => row[i] !== ''))
  return (
    <div class="rows" tabIndex={0} role="group" aria-label={label}>
      <table>
        <thead>
          <tr>
            {shown.map(([, { title, align }]) => (
              <th key={title} scope="col" class={align}>
                {title}
              </th>
            ))}
          </tr>
        </thead>
        <tbody>
          {rows.map((row, key) => (
            <tr key={key}>
              {shown.map(([i, { title, align }]) => (
                <td key={i} class={align} data-title={title}>
                  <Text words={[row[i] ?? '']} />
                </td>
              ))}
            </tr>
          ))}
        </tbody>
      </table>
    </div>
  )
}

export function Text({ words }: { words: RichText }) {
  return words.map((part) => (typeof part === 'string' ? part : <b class={part.is}>{part.text}</b>))
}
