import { ignoreStoreError } from '../../src/core/store/store.ts'
import { initializeFile } from '../../src/stores/sqlite/initialize.ts'

/** Does what `store init` does, if the store is a missing SQLite file. If it cannot, the proxy reports the cause. */
export function createMissingStore(store: {
  type?: string | undefined
  path?: string | undefined
}): void {
  try {
    if (store.path !== undefined) initializeFile(store.path)
  } catch (error) {
    ignoreStoreError(error)
  }
}
