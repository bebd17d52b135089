/** `fencing-proxy unblock`. */
import type { Explanation } from '../../../base/explanation.ts'
import { capitalized } from '../../../base/text.ts'
import { unblockCommand } from '../../../explain/scope/unending.ts'
import type { Unblocked } from '../../../explain/views.ts'
import { command, counted, duration } from '../../../explain/words.ts'
import { UNBLOCKED_SETTLE_MS } from '../../../model/settle.ts'
import { CommandError } from '../../admin-client.ts'
import { sanitizedJson } from '../../output/sanitize.ts'
import { userOf } from '../../user.ts'
import { inLines, suggest, type AdminFlags, type AdminRun } from './run.ts'

export interface UnblockFlags extends AdminFlags {
  readonly yes?: true
}

const SOON = duration(UNBLOCKED_SETTLE_MS)

export async function unblock(it: AdminRun, scope: string, flags: UnblockFlags): Promise<void> {
  if (flags.yes !== true) throw new CommandError(riskOf(scope), true)
  const { host, proxy } = it
  const body = { scope, by: userOf(host.env) }
  const done = (await proxy.ask({ method: 'POST', path: '/unblock', body })) as Unblocked
  const remaining = remainingWaits(done)
  if (remaining.length > 0) host.fail('failed')
  if (flags.json) return host.print(`${sanitizedJson(done)}\n`)
  const ended = `The wait for ${counted(done.ended, 'write')} in ${done.scope} ends in ${SOON}.`
  const none = `No wait was ended${remaining.length > 0 ? '' : `, and no write blocks ${done.scope} for more than ${SOON}`}.`
  await host.print(inLines([done.ended > 0 ? ended : none, ...remaining], host.screen))
  suggest(it, 'To check the result', command('show', done.scope))
}

function riskOf(scope: string): Explanation {
  return {
    fact: 'after unblock, a write that the API is still working on can overwrite a newer one. Nothing was changed.',
    notes: [
      `It closes the scope's overdue writes, and those whose response has begun, even of the current owner. New owners continue ${SOON} later.`,
      "A restart of the API does not prove that a write has ended. The API's database can commit it after the API's death.",
    ],
    steps: [
      { text: 'See which writes block the scope:', command: command('show', scope) },
      {
        text: 'Make sure that they only read, or that neither the API nor its database still works on them.',
      },
      { text: 'End the wait:', command: unblockCommand(scope) },
    ],
  }
}

function remainingWaits({ open, crashMs, hold, troubles }: Unblocked): string[] {
  const lines = troubles.map(
    ({ address, trouble }) =>
      `The replica ${address} ${trouble}. Its writes may still block the scope.`,
  )
  if (open > 0) {
    lines.push(
      `${capitalized(counted(open, 'write'))} ${open === 1 ? 'stays' : 'stay'} open. unblock closes a write only after upstream.responseTimeout, or once its response has begun, and never a WebSocket.`,
    )
  }
  if (crashMs > 0) {
    lines.push(
      `A crash, a stop or a dead replica may have left writes in this scope. That wait cannot be ended, and lasts up to ${duration(crashMs)}.`,
    )
  }
  if (hold !== undefined)
    lines.push(`The proxy holds requests back for another reason (${hold}), which status explains.`)
  return lines
}
