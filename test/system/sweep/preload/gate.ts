import { INJECTED, type Kind } from '../plan.ts'

export interface Intercepted {
  readonly kind: Kind
  readonly name: string
  /** Makes the real call. */
  readonly proceed: () => void
  /** Reports a failure as Node would, without making the call. */
  readonly fail: () => void
}

/** Calls `proceed` or `fail` at once, or `proceed` later, or neither. */
export type Gate = (call: Intercepted) => void

type AnyFunction = (this: never, ...args: never[]) => unknown

/** Replaces a method. `replacement` gets a function that makes the original call. */
export function wrap<This>(
  owner: This,
  key: string,
  replacement: (self: This, args: unknown[], original: () => unknown) => unknown,
): void {
  const method = Reflect.get(owner as object, key) as AnyFunction
  function wrapped(this: This, ...args: unknown[]) {
    return replacement(this, args, () => Reflect.apply(method, this, args))
  }
  // Keeps properties such as `realpath.native` and those for `promisify`.
  Object.defineProperties(wrapped, Object.getOwnPropertyDescriptors(method))
  Reflect.set(owner as object, key, wrapped)
}

/** Passes a call that returns a promise through the gate. */
export function gatePromise(
  gate: Gate,
  { kind, name }: Pick<Intercepted, 'kind' | 'name'>,
  original: () => unknown,
  code: string,
): Promise<unknown> {
  return new Promise((resolve, reject) => {
    gate({ kind, name, proceed: () => resolve(original()), fail: () => reject(systemError(code)) })
  })
}

export function systemError(code: string): Error {
  return Object.assign(new Error(`${code}: ${INJECTED}`), { code })
}

/** Fails a call whose last argument is its callback. */
export function failCallback(args: readonly unknown[], code: string): void {
  process.nextTick(args.at(-1) as (error: Error) => void, systemError(code))
}
