import { StoreError } from '../core/store/store.ts'

/** The proxy could not start or reload. `message` tells an operator why, and what to do. */
export class StartError extends Error {
  override readonly name = 'StartError'
}

export function startErrorOf(error: unknown): unknown {
  return error instanceof StoreError ? new StartError(error.message) : error
}
