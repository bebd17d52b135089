import { parentPort, workerData, type MessagePort } from 'node:worker_threads'
import { preloadSqliteDriver } from '../../base/sqlite-driver.ts'
import { HistoryFile, findAmong, type Limits } from './file.ts'
import {
  HistoryError,
  type HistoryEntry,
  type HistoryQuery,
  type HistoryTrouble,
} from './history.ts'
import type { RowUpdate, NewRow } from './table.ts'

/** SQLite runs in this thread, so that the event loop never waits for the disk. */

export interface Requests {
  readonly write: { readonly fresh: readonly NewRow[]; readonly changed: readonly RowUpdate[] }
  /** `unwritten` are new entries that could not be written. */
  readonly find: { readonly query: HistoryQuery; readonly unwritten: readonly NewRow[] }
  /** See `RecordFile`. */
  readonly load: { readonly name: string }
  readonly save: { readonly name: string; readonly text: string }
}

export interface Responses {
  /** The ids of the new entries. */
  readonly write: number[]
  readonly find: HistoryEntry[]
  readonly load: string | undefined
  readonly save: undefined
}

export type ToThread =
  | {
      readonly [Kind in keyof Requests]: { readonly ask: Kind; readonly args: Requests[Kind] }
    }[keyof Requests]
  | { readonly ask: 'close'; readonly args: undefined }

export type FromThread =
  | { readonly kind: 'response'; readonly response: Responses[keyof Responses] }
  | { readonly kind: 'failed'; readonly why: string }
  /** A warning for the operator. Not a response to a request. */
  | { readonly kind: 'warned'; readonly message: string; readonly trouble: HistoryTrouble }
  /** Writing works again after a warning. Not a response either. */
  | { readonly kind: 'recovered' }

const TIDY_EVERY_MS = 1_000

export function run(port: MessagePort, limits: Limits): void {
  const post = (message: FromThread) => port.postMessage(message)
  const file = new HistoryFile(
    limits,
    (message, trouble) => post({ kind: 'warned', message, trouble }),
    () => post({ kind: 'recovered' }),
  )
  let timer: NodeJS.Timeout
  const tidy = () => {
    let isMore = false
    try {
      isMore = file.tidy()
    } catch (error) {
      file.recover(error)
    }
    // Lets requests run between batches. Only the port keeps the thread alive.
    timer = setTimeout(tidy, isMore ? 0 : TIDY_EVERY_MS).unref()
  }
  tidy()
  const find = ({ query, unwritten }: Requests['find']) => {
    const newest = unwritten.length === 0 ? [] : findAmong(unwritten, query)
    try {
      return [...newest, ...file.find(query)].slice(0, query.limit)
    } catch (error) {
      if (newest.length === 0 || error instanceof HistoryError) throw error
      file.recover(error)
      return newest
    }
  }
  const respond = ({ ask, args }: Exclude<ToThread, { ask: 'close' }>) => {
    switch (ask) {
      case 'find':
        return find(args)
      case 'write':
        return file.write(args.fresh, args.changed)
      case 'load':
        return file.loadRecords(args.name)
      case 'save':
        file.saveRecords(args.name, args.text)
        return undefined
      default:
        return ask satisfies never
    }
  }
  port.on('message', (request: ToThread) => {
    if (request.ask === 'close') {
      clearTimeout(timer)
      port.close()
      file.close()
      return
    }
    try {
      post({ kind: 'response', response: respond(request) })
    } catch (error) {
      post({ kind: 'failed', why: file.recover(error) })
    }
  })
}

void preloadSqliteDriver().then(() => {
  if (parentPort !== null) run(parentPort, workerData as Limits)
})
