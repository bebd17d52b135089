/**
 * Runs the code of the store's and the history's threads in the test's own thread. The files and messages are the same.
 * Starting the two threads would be three quarters of the CPU time of starting a proxy.
 */
import { MessageChannel, type MessagePort, type Worker } from 'node:worker_threads'
import type { Builders } from '../../src/server/builders.ts'
import { openStore } from '../../src/stores/open.ts'
import { keepStoreThread } from '../../src/stores/sqlite/thread.ts'
import { waitForFile } from '../../src/stores/sqlite/worker.ts'
import { openHistory } from '../../src/diagnostics/history/open.ts'
import { run } from '../../src/diagnostics/history/worker.ts'

export const WITHOUT_THREADS: Pick<Builders, 'store' | 'history'> = {
  store(...args) {
    keepStoreThread(inThisThread(waitForFile))
    return openStore(...args)
  },
  history: (settings) =>
    openHistory({
      ...settings,
      startThread: (limits) => inThisThread((port) => run(port, limits)),
    }),
}

/** A port has all methods of a `Worker` that the store and the history call. */
function inThisThread(serve: (port: MessagePort) => void): Worker {
  const { port1: outside, port2: inside } = new MessageChannel()
  // As with a thread, only the outer side decides whether the process may exit.
  inside.ref = () => undefined
  serve(inside)
  return outside.once('close', () => outside.emit('exit', 0)) as unknown as Worker
}
