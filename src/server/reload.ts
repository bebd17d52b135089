/** What changes while the proxy runs, if its configuration is read again. Pure, but for the log. */
import { isDeepStrictEqual } from 'node:util'
import type { Config } from '../config/config.ts'
import type { Log } from '../base/log.ts'

/** What only a start applies. */
function fixedIn(config: Config) {
  const { listen, tls, admin, advertise, store, data, history, telemetry, leases } = config
  return {
    ...{ listen, admin, advertise, store, data, history, telemetry },
    'tls (on or off)': tls !== undefined,
    'tls.clientCa (on or off)': tls?.clientCa !== undefined,
    'leases (on, off or prefix)': leases?.prefix,
  }
}

/** The settings in which `wanted` differs from `running` and which only a start applies. */
export function needingRestart(wanted: Config, running: Config): string[] {
  const fixed: Readonly<Record<string, unknown>> = fixedIn(running)
  const differs = ([key, value]: [string, unknown]) => !isDeepStrictEqual(value, fixed[key])
  return Object.entries(fixedIn(wanted))
    .filter(differs)
    .map(([key]) => key)
}

/** The configuration `wanted`, as far as it can be applied while the proxy runs. */
export function withFixed(wanted: Config, running: Config): Config {
  const { listen, admin, advertise, store, data, history, telemetry, leases } = running
  const asksClients = (tls: Config['tls']) => tls?.clientCa !== undefined
  const isSameKind = wanted.tls && asksClients(wanted.tls) === asksClients(running.tls)
  return {
    ...wanted,
    ...{ listen, admin, advertise, store, data, history, telemetry },
    tls: running.tls && isSameKind === true ? wanted.tls : running.tls,
    leases: leases && { ...(wanted.leases ?? leases), prefix: leases.prefix },
  }
}

export function logReload(
  log: Log,
  held: readonly string[],
  needsRestart: readonly string[],
): void {
  log.info({ event: 'reloaded' }, 'the configuration was read again')
  if (held.length > 0) {
    log.warn(
      { event: 'scopes_renamed', routes: held },
      'these routes name their scopes differently now: marks and leases under the old names do not count for the new ones, and new writes wait until the older ones have ended',
    )
  }
  if (needsRestart.length > 0) {
    log.warn(
      { event: 'restart_needed', settings: needsRestart },
      'these settings have changed, but count only after a restart',
    )
  }
}
