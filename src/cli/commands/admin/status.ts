/** `fencing-proxy status`: what the proxy has seen of its deployment, and what to do. */
import { commandLine, type Place } from '../../../base/command.ts'
import { describeStatus, summarizeStatus } from '../../../explain/status/status.ts'
import type { Overview } from '../../../explain/views.ts'
import type { ProxyClient } from '../../admin-client.ts'
import type { Screen } from '../../output/layout.ts'
import { sanitizedJson } from '../../output/sanitize.ts'
import { showStatus } from '../../output/status.ts'

export const STATUS_HELP = `Example, to learn what to fence, and when to enforce:
  fencing-proxy serve --upstream http://127.0.0.1:9000 --observe
  fencing-proxy status

Exit codes: 0 if no finding needs action. 1 if a finding needs action, or if the
proxy cannot be asked.`

interface Options {
  readonly json?: true
  readonly verbose?: true
  readonly screen: Screen
  readonly place: Place
}

/** Rejects with a `CommandError`. */
export async function readStatus(
  proxy: ProxyClient,
  options: Options,
): Promise<{ readonly output: string; readonly needsAction: boolean }> {
  const overview = (await proxy.ask({ path: '/overview' })) as Overview
  return {
    output: format(overview, options),
    needsAction: overview.findings.some(({ severity }) => severity === 'action'),
  }
}

function format(overview: Overview, { json, verbose, screen, place: typed }: Options): string {
  if (json) return `${sanitizedJson(overview)}\n`
  const place = withStoreOf(overview, typed)
  const full = showStatus(describeStatus(overview), place, screen)
  if (verbose) return full
  const short = showStatus(summarizeStatus(overview), place, screen)
  const hasMore = overview.findings.length > 0 && full !== short
  return hasMore
    ? `${short}\nMore: ${commandLine({ name: 'status', rest: '--verbose' }, place)}\n`
    : short
}

/** Only the proxy knows the flags that select its store, or for `--url`, its data directory. */
export function withStoreOf({ launch }: Overview, typed: Place): Place {
  const proxy = typed.remote === undefined ? typed.proxy : launch?.proxyFlags
  return { ...typed, proxy, store: launch?.storeFlags ?? typed.store }
}
