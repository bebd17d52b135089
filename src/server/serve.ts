import type { Invocation } from '../admin/queries/launch.ts'
import type { Reloaded } from '../explain/views.ts'
import type { Conditions } from '../model/conditions.ts'
import type { Log } from '../base/log.ts'
import type { Config } from '../config/config.ts'
import type { InheritedSocket } from '../http/net/sockets.ts'
import { assemble } from './assemble.ts'
import { BUILDERS, type Builders } from './builders.ts'
import { halt, start, stop, type Addresses, type Stopped } from './lifecycle.ts'
import { Reloader, type Applied } from './reload.ts'

export interface Running {
  readonly log: Log
  readonly conditions: Conditions
  readonly addresses: Addresses
  /** Resolves on a fatal error. */
  readonly died: Promise<Error>
  /** Resolves when the proxy first finds that it has no store. It goes on looking for one. */
  readonly lackedStore: Promise<Error>
  /** Resolves when the history's thread, which starts in the background, has loaded its code. */
  readonly loaded: Promise<void>
  /**
   * Stops gracefully. After `shutdownDelay`, waits up to `shutdownTimeout` for the requests in
   * progress. `drain.ts` describes when new requests are refused. Then closes, and records in the
   * store whether all writes have ended and what is still settling. A second call returns the same
   * promise.
   */
  close(): Promise<Stopped>
  /**
   * Applies another configuration, and logs what needs a restart. If it rejects with a
   * `StartError`, nothing changes. It rejects once a stop is past `shutdownDelay`.
   */
  reload(config: Config): Promise<Applied>
  /**
   * Stops after a fatal error. When this returns, nothing more is admitted or forwarded. The next
   * start treats it as a crash.
   */
  halt(): void
}

/**
 * Starts a proxy. Rejects with a `StartError`.
 *
 * @param inheritedSockets sockets from systemd, used in place of `listen` and `admin`
 * @param reloadConfig reads the configuration again, when an operator asks for it
 * @param invocation the command line, which advice repeats
 */
export async function serve(
  config: Config,
  replaced: Partial<Builders> = {},
  inheritedSockets: readonly InheritedSocket[] = [],
  reloadConfig?: () => Promise<Reloaded>,
  invocation?: Invocation,
): Promise<Running> {
  const build = { ...BUILDERS, ...replaced }
  let die: (error: Error) => void = () => undefined
  const died = new Promise<Error>((resolve) => (die = resolve))
  let lacksStore: (error: Error) => void = () => undefined
  const lackedStore = new Promise<Error>((resolve) => (lacksStore = resolve))
  let stopped: Promise<Stopped> | undefined
  let isStopping = false
  // A stopping proxy stays ready while it renews leases. Otherwise a load balancer would keep
  // holders from reaching it.
  let isUnready = false

  const components = await assemble(config, build, {
    inheritedSockets,
    reloadConfig,
    invocation,
    isStopping: () => isStopping,
    isUnready: () => isUnready,
    die,
    lacksStore,
  })
  const reloader = new Reloader(components, build)
  const addresses = await start(components).catch((error: unknown) => {
    reloader.stop()
    throw error
  })
  const stopEvents = {
    unready: () => void (isUnready = true),
    began() {
      isStopping = true
      reloader.stop()
    },
  }
  return {
    log: components.log,
    conditions: components.conditions,
    addresses,
    died,
    lackedStore,
    loaded: components.recording.started(),
    reload: (next) => reloader.reload(next),
    close: () => (stopped ??= stop(components, stopEvents)),
    halt() {
      reloader.stop()
      halt(components)
    },
  }
}
