/** `fencing-proxy show`: the diagnosis of a scope. Pure. */
import type { Raiser, ScopeView, WriteView } from '../../admin/views.ts'
import type { Diagnosis } from '../../admin/diagnosis/diagnosis.ts'
import { resetOf } from '../../admin/diagnosis/high-mark.ts'
import { paragraph, table, type Piece, type Screen } from './layout.ts'
import { ago, ahead } from './time.ts'
import { duration } from '../../admin/diagnosis/words.ts'

const RECENT = 10
const INDENT = '  '

/** `commandOf` adds flags to a suggested command, so that it reaches the same proxy. */
export function showDiagnosis(
  view: ScopeView,
  diagnosis: Diagnosis,
  commandOf: (command: string) => string,
  screen: Screen,
  now: number,
): string {
  const title = (text: string) => '\n' + paragraph([{ text, is: 'strong' }], screen)
  const parts = [
    paragraph(
      [
        { text: view.scope, is: 'strong' },
        `  mark ${view.mark}, ${resetOf(view) === undefined ? 'raised' : 'lowered'} ${ago(view.raisedAt, now)}${raiserOf(view)}`,
      ],
      screen,
    ),
    '\n',
    paragraph(diagnosis.verdict, screen),
  ]
  const { lease, writes, waits, asking, settling } = view
  if (lease !== undefined) {
    parts.push(
      title('Lease'),
      paragraph(
        [
          `${lease.holder}, token ${lease.token}, for ${duration(now - Date.parse(lease.since))}. Renewed ${ago(lease.heardAt, now)}, ends ${ahead(lease.until, now)}.`,
        ],
        screen,
        INDENT,
      ),
    )
  }
  if (writes.length > 0) parts.push(title('In flight'), writeTable(view, writes, screen, now))
  if (waits.length > 0)
    parts.push(title('Waits for older writes'), writeTable(view, waits, screen, now))
  if (asking.length > 0) {
    const lines = asking.map(({ holder, since }) => [holder, duration(now - Date.parse(since))])
    parts.push(
      title('Waits for the lease'),
      table([{ title: 'HOLDER', atLeast: 12 }, { title: 'FOR' }], screen, INDENT)(lines),
    )
  }
  if (settling.length > 0) {
    const lines = settling.map(({ token, until }) => [token, ahead(until, now)])
    parts.push(
      title('May still take effect'),
      table([{ title: 'TOKEN' }, { title: 'SETTLES' }], screen, INDENT)(lines),
    )
  }
  if (diagnosis.events.length > 0) {
    parts.push(title('What happened'))
    const recent = diagnosis.events.slice(0, RECENT)
    const times = recent.map(({ at }) => `${duration(now - at)} ago`)
    const widest = Math.max(...times.map(({ length }) => length))
    for (const [i, { words, detail }] of recent.entries()) {
      const when = `${times[i] ?? ''}  `.padEnd(widest + 2)
      parts.push(item(when, words, screen))
      if (detail !== undefined) parts.push(item(' '.repeat(when.length), [faint(detail)], screen))
    }
  }
  parts.push(title('What to do'))
  for (const { what, why, command } of diagnosis.advice) {
    parts.push(item('- ', [{ text: what, is: 'strong' }, ` ${why}`], screen))
    // Never wrapped, so that it can be copied.
    if (command !== undefined) parts.push(`${INDENT}${INDENT}${commandOf(command)}\n`)
  }
  return parts.join('')
}

const faint = (text: string): Piece => ({ text, is: 'faint' })

/** A paragraph whose lines all begin to the right of `lead`. */
function item(lead: string, words: readonly Piece[], screen: Screen): string {
  const indent = INDENT + ' '.repeat(lead.length)
  return INDENT + lead + paragraph(words, screen, indent).slice(indent.length)
}

function raiserOf({ raisedBy }: ScopeView): string {
  return raisedBy === undefined ? '' : ` by ${raisedBy.by ?? nameOf(raisedBy)}`
}

/** Names the sender of a write. If the write has no holder, the history may have one for its token. */
function writerOf({ history }: ScopeView, write: WriteView): string {
  const holder = history.find(
    ({ token, holder }) => token === write.token && holder !== undefined,
  )?.holder
  return nameOf({ ...(holder !== undefined && { holder }), ...write })
}

/** The most specific known name of a sender. */
function nameOf({ holder, client, remote }: Raiser): string {
  return holder ?? client ?? remote ?? 'somebody'
}

function writeTable(
  view: ScopeView,
  writes: readonly WriteView[],
  screen: Screen,
  now: number,
): string {
  const layOut = table(
    [
      { title: 'TOKEN', align: 'right' },
      { title: 'WRITE', atLeast: 12 },
      { title: 'CLIENT', atLeast: 12 },
      { title: 'FOR' },
      { title: 'ENDS BY', spare: 2 },
      { title: 'REQUEST', spare: 3 },
      { title: 'ADDRESS', spare: 4 },
      { title: 'REPLICA', spare: 1 },
    ],
    screen,
    INDENT,
  )
  return layOut(
    writes.map((write) => [
      write.token,
      `${write.method} ${write.path}`,
      writerOf(view, write),
      duration(now - Date.parse(write.since)),
      ahead(write.endsBy, now),
      write.requestId ?? '',
      write.remote === writerOf(view, write) ? '' : (write.remote ?? ''),
      write.replica ?? '',
    ]),
  )
}
