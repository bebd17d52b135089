import { AsyncLocalStorage } from 'node:async_hooks'
import { mock } from 'node:test'
import { EtcdConnection } from '../../../src/stores/etcd/connection.ts'
import type { Call } from '../concurrent-cases.ts'

/**
 * Lets calls on etcd overlap. etcd applies each request atomically, so the danger lies between the requests of one
 * call, such as the read and the write that issue a lease. So all later calls run before a call's second request.
 */
export async function overlapInEtcd(calls: readonly Call[]): Promise<unknown[]> {
  const beforeRequest = new AsyncLocalStorage<() => Promise<unknown> | undefined>()
  const send = Reflect.get(EtcdConnection.prototype, 'txn')
  const delayed = mock.method(
    EtcdConnection.prototype,
    'txn',
    async function (this: EtcdConnection, ...args: Parameters<typeof send>) {
      await beforeRequest.getStore()?.()
      return send.apply(this, args)
    },
  )

  async function run([first, ...later]: readonly Call[]): Promise<unknown[]> {
    if (first === undefined) return []
    let requests = 0
    let results: Promise<unknown[]> | undefined
    const runLater = () => (results ??= run(later))
    const result = await beforeRequest.run(() => (++requests === 2 ? runLater() : undefined), first)
    return [result, ...(await runLater())]
  }

  try {
    return await run(calls)
  } finally {
    delayed.mock.restore()
    beforeRequest.disable()
  }
}
