/** The table of declared names. */
import type { NameLine } from '../status/table.ts'
import { Table } from './table.tsx'

export function Names({ names }: { names: readonly NameLine[] }) {
  return (
    <section class="routes">
      <h2>Names in use</h2>
      <Table label="Names in use" columns={['Writes', 'Name', 'Last']}>
        {names.map(({ writes, name, last }, i) => (
          <tr key={i}>
            <td>{writes}</td>
            <td class="name">{name}</td>
            <td>{last}</td>
          </tr>
        ))}
      </Table>
    </section>
  )
}
