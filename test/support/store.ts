import type { Builders } from '../../src/server/serve.ts'
import type { Commit, Engine } from '../../src/store/store.ts'
import { MemoryEngine } from '../../src/store/memory.ts'
import { openStore } from '../../src/store/open.ts'

/** Engines that a test changes. */

/** Wraps an engine, and replaces some of its calls. */
export function withCalls(engine: Engine, calls: Partial<Engine>): Engine {
  const get = (target: Engine, key: keyof Engine): unknown => {
    if (key in calls) return calls[key]
    const value: unknown = target[key]
    return typeof value === 'function' ? (value.bind(target) as unknown) : value
  }
  return new Proxy(engine, { get: (target, key) => get(target, key as keyof Engine) })
}

/** Changes the engine behind the proxy. */
export function withEngine(change: (engine: Engine) => Engine): Partial<Builders> {
  return {
    async store(config, events) {
      const { engine, created } = await openStore(config, events)
      return { engine: change(engine), created }
    },
  }
}

/** Calls `first` before each commit, and commits when that has resolved. */
export function beforeCommits(first: (commit: Commit) => Promise<void> | void): Partial<Builders> {
  return withEngine((engine) =>
    withCalls(engine, {
      async commit(commit) {
        await first(commit)
        return engine.commit(commit)
      },
    }),
  )
}

/** Whether the commit grants a lease. */
export function isGrant({ raises }: Commit): boolean {
  return raises.some(({ to }) => typeof to !== 'bigint')
}

/** An engine in memory that nobody shares: its first session is the master. */
export function embeddedMemory(): Engine {
  const engine = new MemoryEngine()
  const leads = { over: undefined }
  return withCalls(engine, { commit: (commit) => engine.commit({ ...commit, leads }) })
}
