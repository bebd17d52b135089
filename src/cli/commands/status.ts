/** `fencing-proxy status`: what the proxy has seen of its deployment, and what to do. */
import { describeStatus } from '../../diagnostics/status/status.ts'
import type { Overview } from '../../diagnostics/views.ts'
import { CommandError, type AdminClient } from '../admin-client.ts'
import type { Screen } from '../output/layout.ts'
import { sanitizedJson } from '../output/sanitize.ts'
import { showStatus } from '../output/status.ts'

export const STATUS_HELP = `Example, to learn what to fence, and when to enforce:
  fencing-proxy serve --upstream http://127.0.0.1:9000 --observe
  fencing-proxy status

Exit codes: 0 if no finding needs action. 1 if a finding needs action, or if the
proxy cannot be asked.`

const TOO_OLD =
  'the running proxy is an older release, which keeps no records for status. Restart it with this one'

interface Options {
  readonly json: boolean
  readonly screen: Screen
  /** Completes a command that a person may type next. */
  readonly again: (command: string) => string
}

/** Rejects with a `CommandError`. */
export async function readStatus(
  proxy: AdminClient,
  { json, screen, again }: Options,
): Promise<{ readonly output: string; readonly needsAction: boolean }> {
  const overview = (await proxy.ask({ path: '/overview' })) as Overview
  if (!Object.hasOwn(overview, 'findings')) throw new CommandError(TOO_OLD)
  return {
    output: json
      ? `${sanitizedJson(overview)}\n`
      : showStatus(describeStatus(overview), again, screen),
    needsAction: overview.findings.some(({ severity }) => severity === 'action'),
  }
}
