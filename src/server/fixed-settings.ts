/** The settings that a reload cannot change. Pure. */
import { isDeepStrictEqual } from 'node:util'
import type { Config } from '../config/config.ts'

function whollyFixedIn({ listen, admin, advertise, store, data, history, telemetry }: Config) {
  return { listen, admin, advertise, store, data, history, telemetry }
}

/** The settings that take effect only at startup. */
function fixedIn(config: Config) {
  const { tls, leases } = config
  return {
    ...whollyFixedIn(config),
    'tls (on or off)': tls !== undefined,
    'tls.clientCa (on or off)': tls?.clientCa !== undefined,
    'leases (on, off or prefix)': leases?.prefix,
  }
}

/** The names of the changed settings that need a restart. */
export function needingRestart(wanted: Config, running: Config): string[] {
  const fixed: Readonly<Record<string, unknown>> = fixedIn(running)
  const differs = ([key, value]: [string, unknown]) => !isDeepStrictEqual(value, fixed[key])
  return Object.entries(fixedIn(wanted))
    .filter(differs)
    .map(([key]) => key)
}

/** Returns `wanted`, but keeps the running values of the settings that need a restart. */
export function withFixed(wanted: Config, running: Config): Config {
  const { leases } = running
  const asksClients = (tls: Config['tls']) => tls?.clientCa !== undefined
  const isSameKind = wanted.tls && asksClients(wanted.tls) === asksClients(running.tls)
  return {
    ...wanted,
    ...whollyFixedIn(running),
    tls: running.tls && isSameKind === true ? wanted.tls : running.tls,
    leases: leases && { ...(wanted.leases ?? leases), prefix: leases.prefix },
  }
}
