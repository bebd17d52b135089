import type { Connect } from '../connect.ts'
import { Connection, type Pool, type Borrower } from './connection.ts'
import type { ForwardSettings } from '../exchange.ts'
import type { Source } from '../source.ts'

/**
 * Connections to the upstream, up to a limit. When all are in use, exchanges queue in the order of
 * their arrival. An exchange gets only a connection from its own source address.
 */
export class SharedPool implements Pool {
  readonly isPinned = false
  readonly #settings: ForwardSettings
  readonly #connect: Connect
  readonly #limit: number
  readonly #open = new Map<Connection, Source>()
  /** The abort function of each pending connection attempt. */
  readonly #opening = { default: new Set<() => void>(), pod: new Set<() => void>() }
  /**
   * The idle connections, as a stack. The most recently used is taken first, so that the others can
   * time out and close.
   */
  readonly #free: Connection[] = []
  readonly #queue: Borrower[] = []
  #serving: NodeJS.Immediate | undefined
  #closingIdle: NodeJS.Timeout | undefined

  constructor(settings: ForwardSettings, connect: Connect, limit: number) {
    this.#settings = settings
    this.#connect = connect
    this.#limit = limit
  }

  get isOpening(): boolean {
    return this.#attempts > 0
  }

  get #attempts(): number {
    return this.#opening.default.size + this.#opening.pod.size
  }

  request(borrower: Borrower): void {
    this.#queue.push(borrower)
    this.#serveSoon()
  }

  cancel(borrower: Borrower): void {
    remove(this.#queue, borrower)
  }

  close(): void {
    clearImmediate(this.#serving)
    clearTimeout(this.#closingIdle)
    for (const stop of [...this.#opening.default, ...this.#opening.pod]) stop()
    for (const connection of this.#open.keys()) connection.close()
  }

  giveBack(connection: Connection): void {
    this.#free.push(connection)
    this.#closingIdle ??= setTimeout(this.#closeIdle, this.#settings.keepAliveMs).unref()
    this.#serveSoon()
  }

  lose(connection: Connection): void {
    this.#open.delete(connection)
    remove(this.#free, connection)
    this.#serveSoon()
  }

  /**
   * Defers `#serve` until the event loop has read pending input. The upstream may have closed a
   * connection that still looks usable, especially after a process pause. A write sent on that
   * connection would have an unknown outcome.
   */
  #serveSoon(): void {
    if (this.#queue.length > 0) this.#serving ??= setImmediate(this.#serve)
  }

  readonly #serve = (): void => {
    this.#serving = undefined
    const now = performance.now()
    const waiting = { default: 0, pod: 0 }
    for (const borrower of [...this.#queue]) {
      const { source } = borrower
      const connection = this.#takeIdle(borrower, now)
      if (connection !== undefined) {
        this.cancel(borrower)
        if (!borrower.take(connection)) this.#free.push(connection)
      } else if (++waiting[source] > this.#opening[source].size && this.#makeRoom())
        this.#openOne(source)
    }
    for (const borrower of this.#queue) borrower.wait()
    // This includes a new connection that nobody has taken.
    for (const idle of this.#free) idle.mayBeStale = true
  }

  #takeIdle({ source, needsNew }: Borrower, now: number): Connection | undefined {
    const connection = this.#free.findLast(
      (idle) =>
        this.#open.get(idle) === source && !(needsNew && idle.mayBeStale) && idle.isUsable(now),
    )
    if (connection !== undefined) remove(this.#free, connection)
    return connection
  }

  /** Whether another connection may open. At the limit, it replaces the one that is idle longest. */
  #makeRoom(): boolean {
    if (this.#open.size + this.#attempts < this.#limit) return true
    const idle = this.#free.shift()
    idle?.close()
    return idle !== undefined && this.#open.delete(idle)
  }

  #openOne(source: Source): void {
    const opening = this.#opening[source]
    const stop = this.#connect((error, socket) => {
      opening.delete(stop)
      if (error === null) {
        const connection = new Connection(socket, this.#settings, this)
        connection.mayBeStale = this.#queue.length === 0
        this.#open.set(connection, source)
        this.giveBack(connection)
        return
      }
      // Fail a borrower only if the remaining attempts cannot serve all that wait.
      const [first, ...others] = this.#queue.filter((borrower) => borrower.source === source)
      if (first !== undefined && others.length >= opening.size) {
        this.cancel(first)
        first.fail(error)
      }
      this.#serveSoon()
    }, source)
    opening.add(stop)
  }

  readonly #closeIdle = (): void => {
    this.#closingIdle = undefined
    const now = performance.now()
    const reuses = this.#settings.keepAliveMs > 0
    for (const idle of this.#free)
      if (!idle.isUsable(now) || (idle.mayBeStale && !reuses)) idle.close()
    if (this.#free.length > 0) {
      this.#closingIdle = setTimeout(this.#closeIdle, this.#settings.keepAliveMs).unref()
    }
  }
}

function remove<T>(list: T[], item: T): void {
  const at = list.indexOf(item)
  if (at !== -1) list.splice(at, 1)
}
