import { preloadSqliteDriver } from '../base/sqlite-driver.ts'
import type { Config } from '../config/config.ts'
import { LateEngine, openOrWait } from './sqlite/deferred.ts'
import type { Engine, SharedEngine, StoreEvents } from './store.ts'
import { SqliteEngine } from './sqlite/sqlite.ts'
import { dismissStoreThread } from './sqlite/thread.ts'

export type SharedStore = Exclude<Config['store'], { type: 'sqlite' }>

export interface OpenedStore {
  readonly engine: Engine | SharedEngine
  /** The store is new and has no marks. */
  readonly created: boolean
  /** The disk does not work. The engine opens the store once it does. */
  readonly isLate?: boolean
}

/** Opens the store that `config` names. Rejects with a `StoreError`. */
export async function openStore(
  config: Config['store'],
  events: StoreEvents,
): Promise<OpenedStore> {
  if (config.type !== 'sqlite') {
    dismissStoreThread()
    return { engine: await openShared(config, events), created: false }
  }
  const engine = await openOrWait(() => SqliteEngine.open(config, events), events)
  if (engine instanceof LateEngine) {
    // The admin socket opens after the store, and needs the driver to replace a stale socket file.
    await preloadSqliteDriver()
    return { engine, created: false, isLate: true }
  }
  return { engine, created: engine.created }
}

/** Opens a store that replicas share. It connects when it is needed. Its client is loaded only here. */
export async function openShared(config: SharedStore, events: StoreEvents): Promise<SharedEngine> {
  if (config.type === 'postgres') {
    const { openPostgres } = await import('./postgres/postgres.ts')
    return openPostgres(config, events)
  }
  const { openEtcd } = await import('./etcd/etcd.ts')
  return openEtcd(config, events)
}
