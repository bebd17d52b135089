import { Readable } from 'node:stream'
import type { PruneProgress } from '../store/prune.ts'
import { StoreError } from '../store/store.ts'

/** One line of the response to `POST /prune`. The last one has `done` or `error`. */
export type PruneLine = PruneProgress | { readonly done: boolean } | { readonly error: string }

/** Streams a prune as lines of JSON. It stops when the client disconnects. */
export function streamPrune(pruning: AsyncGenerator<PruneProgress>): Readable {
  const format = (line: PruneLine) => `${JSON.stringify(line)}\n`
  async function* lines(): AsyncGenerator<string> {
    try {
      for await (const progress of pruning) yield format(progress)
      yield format({ done: true })
    } catch (error) {
      if (!(error instanceof StoreError)) throw error
      yield format({ error: error.message })
    }
  }
  return Readable.from(lines())
}
