/** `fencing-proxy history`. Pure. */
import type { HistoryLine } from '../../explain/scope/history-lines.ts'
import { duration } from '../../explain/words.ts'
import { table, type Screen } from './layout.ts'

/** Returns a formatter for successive pages. `hasScopes` adds the scope column. */
export function historyTable(
  screen: Screen,
  hasScopes: boolean,
  indent = '',
): (lines: readonly HistoryLine[], now: number) => string {
  const scope = hasScopes ? [{ title: 'SCOPE', atLeast: 10 }] : []
  const layOut = table(
    [
      { title: 'AGO' },
      { title: 'TIME', spare: 5 },
      ...scope,
      { title: 'EVENT', atLeast: 15 },
      { title: 'TOKEN', align: 'right', atLeast: 13, spare: 1 },
      { title: 'MARK', align: 'right', atLeast: 13, spare: 2 },
      { title: 'WHO', atLeast: 10, spare: 3 },
      { title: 'ADDRESS', spare: 6 },
      { title: 'WHAT', atLeast: 16, spare: 4 },
    ],
    screen,
    indent,
  )
  return (lines, now) =>
    layOut(
      lines.map(({ until, scope, event, tone, token, mark, who, address, what }) => [
        duration(now - Date.parse(until)),
        until.replace(/\.\d+Z$/, 'Z'),
        ...(hasScopes ? [scope] : []),
        tone === undefined ? event : { text: event, is: tone },
        token,
        mark,
        who,
        address,
        what,
      ]),
    )
}
