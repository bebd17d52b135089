/** The table of declared names. */
import type { NameLine } from '../status/table.ts'

export function Names({ names }: { names: readonly NameLine[] }) {
  return (
    <section class="routes">
      <h2>Names in use</h2>
      <div class="rows" tabIndex={0} role="group" aria-label="Names in use">
        <table>
          <thead>
            <tr>
              <th scope="col">Writes</th>
              <th scope="col">Name</th>
              <th scope="col">Last</th>
            </tr>
          </thead>
          <tbody>
            {names.map(({ writes, name, last }, i) => (
              <tr key={i}>
                <td>{writes}</td>
                <td class="name">{name}</td>
                <td>{last}</td>
              </tr>
            ))}
          </tbody>
        </table>
      </div>
    </section>
  )
}
