/** The findings, and the table of routes. */
import { NAME_COLUMNS, REFUSAL_COLUMNS, type RouteLines } from '../explain/status/table.ts'
import type { Status } from '../explain/status/status.ts'
import { AdviceList } from './advice.tsx'
import { Sign } from './sign.tsx'
import { Table } from './text.tsx'

/** The findings under the headline. Leaves out a title that repeats the one directly above it. */
export function Problems({ status: { headline, problems } }: { status: Status }) {
  const titlesAbove = [headline, ...problems].map(({ title }) => title)
  return problems.map(({ severity, title, text, detail }, i) => (
    <div key={i} class="finding">
      <Sign state={severity} />
      <div>
        <p>
          {(title !== titlesAbove[i] || text === '') && <b>{title}</b>} {text}
        </p>
        <Detail text={detail} />
      </div>
    </div>
  ))
}

/** The detail that `status` prints only with `--verbose`. */
export function Detail({ text }: { text: string | undefined }) {
  if (text === undefined) return null
  return (
    <details>
      <summary>More</summary>
      <p>{text}</p>
    </details>
  )
}

export function Deployment({ status }: { status: Status }) {
  const { routes, names, notes } = status
  return (
    <div class="deployment">
      {routes.length > 0 && (
        <section>
          <h2>Routes</h2>
          {routes.map((route) => (
            <Route key={route.mode + route.name} route={route} />
          ))}
        </section>
      )}
      {names.length > 0 && (
        <section>
          <h2>Names in use</h2>
          <Table label="Names in use" columns={NAME_COLUMNS} rows={names} />
        </section>
      )}
      {notes.length > 0 && (
        <section class="todo notes">
          <h2>Notes</h2>
          {notes.map((note) => (
            <details key={note.title.replace(/^[\d,]+/, '')}>
              <summary>{note.title}</summary>
              <p>
                {note.text} {note.detail}
              </p>
              {note.advice.length > 0 && <AdviceList advice={note.advice} />}
            </details>
          ))}
        </section>
      )}
    </div>
  )
}

function Route({ route: { name, mode, text, rows } }: { route: RouteLines }) {
  return (
    <div class="route">
      <p>
        <span class="name">{name}</span> {mode !== '' && <span class={`mode ${mode}`}>{mode}</span>}{' '}
        <span class="say">{text}</span>
      </p>
      {rows.length > 0 && (
        <Table label={`Refusals of ${name}`} columns={REFUSAL_COLUMNS} rows={rows} />
      )}
    </div>
  )
}
