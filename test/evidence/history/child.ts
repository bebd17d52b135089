import {
  HistoryError,
  type NewEvent,
  type HistoryQuery,
} from '../../../src/evidence/history/history.ts'
import { openHistory } from '../../../src/evidence/history/open.ts'

/** The program that apart.ts starts. It keeps a history, and gets its calls over the IPC channel. */

export type Ask =
  | readonly ['note', happened: readonly NewEvent[]]
  | readonly ['find', query: HistoryQuery]
  | readonly ['close']

const [folder = '', maxBytes] = process.argv.slice(2)
const tell = (message: object) => process.send?.(message)
const history = openHistory({
  folder,
  keepMs: 86_400_000,
  maxBytes: Number(maxBytes),
  warned: (warning) => tell({ warning }),
})

async function respond(ask: Ask): Promise<unknown> {
  switch (ask[0]) {
    case 'note':
      for (const happened of ask[1]) history.note(happened)
      return undefined
    case 'find':
      return history.find(ask[1])
    case 'close':
      await history.close()
      setImmediate(() => process.disconnect())
      return undefined
  }
}

process.on('message', ({ id, ask }: { id: number; ask: Ask }) => {
  respond(ask).then(
    (value) => tell({ id, value }),
    (error: unknown) => tell({ id, why: error instanceof HistoryError ? error.message : 'a bug' }),
  )
})
