/**
 * The messages that `serve` prints to a terminal at startup. They describe only settings, so they
 * are true even before the store is ready. Pure.
 */
import { isLoopbackHost } from '../../admin/loopback.ts'
import { formatUpstream, type Config, type Route } from '../../config/config.ts'
import type { Addresses } from '../../server/lifecycle.ts'
import { sanitize } from './sanitize.ts'

const MAX_LISTED = 3

export function describeStart(config: Config, { data, admin }: Addresses): string[] {
  const protocol = config.tls === undefined ? 'HTTP' : 'HTTPS'
  return [
    `listening for ${protocol} on ${data}, in front of ${formatUpstream(config)}`,
    describeFencing(config),
    describeWebUi(admin),
    ...(isLoopbackHost(data) ? [describeOpening(data)] : []),
  ].map(sanitize)
}

function describeOpening(data: string): string {
  const port = data.replace(/.*:/, '')
  return `only this machine can connect. For other machines, pass --listen 0.0.0.0:${port}, and use the setting clients to limit who can own a scope`
}

function describeFencing({ routes, observe, unmatchedWrites }: Config): string {
  if (observe !== undefined) return 'fencing nothing, because of --observe'
  const enforced = routes.filter(({ mode }) => mode === 'enforce')
  if (enforced.length === 0) return 'fencing nothing, because no route has mode: enforce'
  const letsSomePass =
    unmatchedWrites === 'pass' ||
    routes.some(
      ({ mode, missingToken, missingScope }) =>
        mode !== 'enforce' || missingToken === 'pass' || missingScope === 'pass',
    )
  const exception = letsSomePass ? '; the settings let some writes pass unfenced' : ''
  return `fencing ${list(enforced.map(describeRoute), '; ')}${exception}`
}

function describeRoute({ methods, path, declare }: Route): string {
  const names = declare === undefined ? '' : ` under the lock names ${list(declare, ', ')}`
  return `${methods?.join(', ') ?? 'writes'} to ${path}${names}`
}

function list(items: readonly string[], separator: string): string {
  const more = items.length > MAX_LISTED ? [`and ${items.length - MAX_LISTED} more`] : []
  return [...items.slice(0, MAX_LISTED), ...more].join(separator)
}

function describeWebUi(admin: string): string {
  const host = admin.replace(/^(0\.0\.0\.0|\[::\]):/, '127.0.0.1:')
  return isLoopbackHost(host)
    ? `the web UI is at http://${host}`
    : `the web UI needs a loopback address, but the admin port is on ${admin}`
}
