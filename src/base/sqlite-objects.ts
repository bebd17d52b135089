/**
 * Keeps the garbage collector from freeing the native objects of better-sqlite3 at a moment when
 * that aborts the process.
 *
 * If an addon is compiled with the headers of Node 24.19 or 26.4, or later ones, each destructor
 * looks up the current JavaScript context. Node before 24.22 and 26.4 aborts if there is none, and
 * V8 often collects garbage without one (https://github.com/nodejs/node/issues/65446). A collection
 * that JavaScript code requests does have a context. So each thread keeps references to all native
 * objects. From time to time it drops them, and requests a collection.
 */
import { setFlagsFromString } from 'node:v8'
import { runInNewContext } from 'node:vm'
import type { Database } from 'better-sqlite3'

const [major, minor = 0] = process.versions.node.split('.').map(Number)
const MAY_ABORT = (major === 24 && minor < 22) || (major === 26 && minor < 4)

/**
 * How many new objects trigger a collection. A collection blocks the thread for some milliseconds,
 * and an unused statement occupies a few kB until then.
 */
const COLLECT_AFTER = 500

/** The methods that return a new native object. `pragma` and `transaction` call `prepare`. */
const FACTORIES = ['prepare', 'backup', 'iterate'] as const

type Native = { [Name in (typeof FACTORIES)[number]]?: (...args: unknown[]) => Native }

let held: Native[] = []
let collectAt = COLLECT_AFTER
/** Weak references to the objects in `held`, to find those that survive a collection. */
let known: WeakRef<Native>[] = []
let collectGarbage: (() => void) | undefined

/**
 * Protects a `Database` and its statements, iterators and backups. Call this immediately for every
 * new `Database`.
 */
export function retain(db: Database): Database {
  if (!MAY_ABORT) return db
  // The driver keeps the native object under its only symbol.
  for (const key of Object.getOwnPropertySymbols(db)) hold(Reflect.get(db, key) as Native)
  return db
}

function hold(object: Native): Native {
  for (const name of FACTORIES) {
    const create = object[name]
    if (create !== undefined) object[name] = (...args) => hold(create.apply(object, args))
  }
  held.push(object)
  known.push(new WeakRef(object))
  if (held.length >= collectAt) freeUnused()
  return object
}

function freeUnused(): void {
  collectGarbage ??= exposeCollector()
  held = []
  collectGarbage()
  held = known.flatMap((reference) => reference.deref() ?? [])
  known = held.map((object) => new WeakRef(object))
  collectAt = held.length + COLLECT_AFTER
}

/** Returns V8's `gc` function, which exists only in contexts created after the flag is set. */
function exposeCollector(): () => void {
  setFlagsFromString('--expose-gc')
  return runInNewContext('gc') as () => void
}
