import type { Path } from '../model/jsonpatch.ts'

/** A refused Pod. `reason` says in one line what is wrong and what to do about it. */
export interface Denied {
  readonly kind: 'denied'
  readonly reason: string
  /**
   * Set if the Pod is refused because the app's port has no name. Holds the port's number, and its
   * path in the Pod.
   */
  readonly nameless?: { readonly number: number; readonly path: Path }
}

export function deny(reason: string, remedy: string): Denied {
  return { kind: 'denied', reason: `${reason}; ${remedy}` }
}

export function isDenied(value: object): value is Denied {
  return 'kind' in value && value.kind === 'denied'
}
