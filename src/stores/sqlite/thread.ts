import { Worker } from 'node:worker_threads'
import { SQLITE_WORKER } from '../../base/paths.ts'

let spare: Worker | undefined

/**
 * Starts the store's thread before the path of the file is known. Starting a thread takes about as
 * long as loading the code and the configuration, so the two run in parallel.
 */
export function startStoreThread(): void {
  keepStoreThread(new Worker(SQLITE_WORKER))
}

/**
 * Keeps an idle thread for the next attempt to open the store. If the program's files are upgraded
 * meanwhile, a new thread could not load its code.
 */
export function keepStoreThread(thread: Worker): void {
  dismissStoreThread()
  spare = thread
  // The process may exit without using the thread. If the thread dies, its replacement reports the
  // cause.
  thread.unref()
  if (thread.listenerCount('error') === 0) thread.on('error', () => undefined)
}

/** Ends the idle thread, for example because the process uses another kind of store. */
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

/** The `threadId` of a thread that has exited. */
const DEAD = -1
