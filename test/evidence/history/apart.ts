import { fork } from 'node:child_process'
import { once } from 'node:events'
import type { TestContext } from 'node:test'
import {
  HistoryError,
  type NewEvent,
  type HistoryEntry,
  type HistoryQuery,
} from '../../../src/evidence/history/history.ts'
import type { Ask } from './child.ts'

/** A history in a process of its own, which can be killed and given a bad disk. */
export interface HistoryApart {
  readonly warnings: string[]
  note(...happened: NewEvent[]): Promise<void>
  find(query?: Partial<HistoryQuery>): Promise<HistoryEntry[]>
  /** Resolves when the process has ended by itself. */
  close(): Promise<void>
  kill(): Promise<void>
}

/** The same again if the history was too slow, as on a busy machine. */
export async function patiently<Found>(find: () => Promise<Found>): Promise<Found> {
  const deadline = performance.now() + 20_000
  for (;;) {
    try {
      return await find()
    } catch (error) {
      const isSlow = error instanceof HistoryError && error.message.includes('in time')
      if (!isSlow || performance.now() > deadline) throw error
    }
  }
}

type Said =
  | { readonly warning: string }
  | { readonly id: number; readonly value?: unknown; readonly why?: string }

export function historyApart(
  t: TestContext,
  folder: string,
  { maxBytes = 8_000_000, env = process.env } = {},
): HistoryApart {
  const child = fork(new URL('./child.js', import.meta.url), [folder, String(maxBytes)], {
    serialization: 'advanced',
    env,
  })
  const exited = once(child, 'exit')
  const warnings: string[] = []
  const waiting = new Map<number, (said: { value?: unknown; why?: string }) => void>()
  child.on('message', (said: Said) => {
    if ('warning' in said) warnings.push(said.warning)
    else waiting.get(said.id)?.(said)
  })
  let asked = 0
  const ask = async (ask: Ask) => {
    const id = asked++
    child.send({ id, ask })
    const { value, why } = await new Promise<{ value?: unknown; why?: string }>((resolve) =>
      waiting.set(id, resolve),
    )
    if (why !== undefined) throw new HistoryError(why)
    return value
  }
  const kill = async () => {
    child.kill('SIGKILL')
    await exited
  }
  t.after(kill)
  return {
    warnings,
    kill,
    note: async (...happened) => {
      await ask(['note', happened])
    },
    find: async (query) => (await ask(['find', { limit: 100, ...query }])) as HistoryEntry[],
    async close() {
      await ask(['close'])
      await exited
    },
  }
}
