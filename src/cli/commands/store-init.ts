/** `fencing-proxy store init`. It fails if there is a store, so that it cannot stay in a start script. */
import type { Explanation } from '../../base/explanation.ts'
import { DATA, type Config } from '../../config/config.ts'
import { nameOfStore } from '../../config/store.ts'
import { INSTALLED_DATA } from '../../config/volume.ts'
import { StoreError } from '../../core/store/store.ts'
import { findOtherStores } from '../../server/unused-store.ts'
import { retry } from '../../stores/command-session.ts'
import { openShared, type SharedStoreConfig } from '../../stores/open.ts'
import { initializeFile } from '../../stores/sqlite/initialize.ts'
import { CommandError } from '../admin-client.ts'
import { explainFailure, findProxy, warningsTo, withInstalledData } from '../local-store.ts'

interface Host {
  say(message: string | Explanation): void
  fail(kind: 'failed', message: string | Explanation): void
}

export async function runInit(host: Host, config: Config, hasDataFlag: boolean): Promise<void> {
  try {
    const { store, data } = hasDataFlag ? config : withCertainData(config)
    if (store.type === 'sqlite') await initializeSqlite(store.path, data)
    else await initializeShared(store, (message) => host.say(message))
    host.say(`created the store ${nameOfStore(store)}`)
  } catch (error) {
    if (!(error instanceof StoreError || error instanceof CommandError)) throw error
    host.fail('failed', explainFailure(error))
  }
}

/**
 * On a machine with the service, the store may be meant for it, or for a proxy in this directory. A
 * wrong guess could replace the service's lost store with an empty one. The image leaves no doubt,
 * because it works in the installed directory.
 */
function withCertainData(config: Config): Config {
  const installed = withInstalledData(config)
  if (installed.store === config.store) return config
  if (process.cwd() === INSTALLED_DATA) return installed
  throw new CommandError({
    fact: `the store could be meant for ${DATA} or for ${INSTALLED_DATA}. Nothing was changed`,
    notes: [
      `For a proxy that you start in this directory, repeat the command with --data ${DATA}.`,
      `For the service, repeat it with --data ${INSTALLED_DATA}.`,
    ],
  })
}

async function initializeSqlite(path: string, data: string): Promise<void> {
  // The store of a running proxy may have been deleted. It would open the new one at its next start.
  if ((await findProxy(data)) === 'running')
    throw refusal(`a proxy is running in ${data}, and has a store`)
  const [other] = await findOtherStores(path)
  const existing = other ?? initializeFile(path).existing
  if (existing !== undefined) throw refusal(`there is already a store ${existing}`)
}

async function initializeShared(
  config: SharedStoreConfig,
  warn: (message: string) => void,
): Promise<void> {
  const store = await openShared(config, warningsTo(warn))
  try {
    // Only the inspection is repeated. A repeated creation would find its own store, and refuse.
    await retry(() => store.inspect())
    if (!(await store.initialize()))
      throw refusal(`there is already a store ${nameOfStore(config)}`)
  } finally {
    await store.close()
  }
}

function refusal(fact: string): CommandError {
  return new CommandError({
    fact: `${fact}. Nothing was changed`,
    notes: [
      'This command is only for the first start. After a loss of the store, it would let stale writes pass, so keep it out of start scripts.',
    ],
  })
}
