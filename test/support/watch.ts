import { setImmediate as tick } from 'node:timers/promises'

/** Returns a function that lets the event loop turn once, and then yields the promise's value or `pending`. */
export function watch<T>(promise: T | Promise<T>): () => Promise<T | 'pending'> {
  let value: T | 'pending' = 'pending'
  void Promise.resolve(promise).then((resolved) => (value = resolved))
  return async () => {
    await tick()
    return value
  }
}
