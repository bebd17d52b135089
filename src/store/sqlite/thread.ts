import { Worker } from 'node:worker_threads'
import { SQLITE_WORKER } from '../../base/paths.ts'

let spare: Worker | undefined

/**
 * Starts the store's thread before it is known which file it shall open. Node takes as long to start a thread as
 * the process needs to load its code and to read its configuration.
 */
export function startStoreThread(): void {
  keepStoreThread(new Worker(SQLITE_WORKER))
}

/** Keeps an idle thread for the next attempt to open the store. After an upgrade, a new one could not load its code. */
export function keepStoreThread(thread: Worker): void {
  dismissStoreThread()
  spare = thread
  // The process may end before it needs the thread. If the thread dies, the next one tells why.
  thread.unref()
  if (thread.listenerCount('error') === 0) thread.on('error', () => undefined)
}

/** For processes that use another store. */
export function dismissStoreThread(): void {
  // `terminate()` can abort the process while the thread is inside the SQLite addon.
  spare?.postMessage(undefined)
  spare = undefined
}

export function takeStoreThread(): Worker {
  const thread = spare === undefined || spare.threadId === DEAD ? new Worker(SQLITE_WORKER) : spare
  spare = undefined
  thread.ref()
  return thread
}

/** Node's number of threads that have ended. */
const DEAD = -1
