/** `fencing-proxy release` and `fencing-proxy raise`. */
import type { Raised, ScopeView } from '../../../explain/views.ts'
import type { OverrideRequest } from '../../../admin/overrides.ts'
import { command } from '../../../explain/words.ts'
import { explainRaised } from '../../output/results.ts'
import { sanitizedJson } from '../../output/sanitize.ts'
import { CommandError } from '../../admin-client.ts'
import { userOf } from '../../user.ts'
import { type AdminFlags, type AdminRun, suggest, scopePath, inLines } from './run.ts'

/** Runs `release` or `raise`, both of which raise the mark of a scope, and prints the result. */
export async function changeMark(
  it: AdminRun,
  path: '/release' | '/raise',
  what: Pick<OverrideRequest, 'scope' | 'token' | 'lease'>,
  { json }: AdminFlags,
): Promise<void> {
  const { host, proxy } = it
  const body = { ...what, by: userOf(host.env) }
  const raised = (await proxy.ask({ method: 'POST', path, body })) as Raised
  if (json) return host.print(`${sanitizedJson(raised)}\n`)
  const { scope } = raised
  const view = await proxy.ask({ path: scopePath(scope) }).catch((error: unknown) => {
    if (!(error instanceof CommandError)) throw error
    return undefined
  })
  await host.print(inLines(explainRaised(raised, view as ScopeView | undefined), host.screen))
  suggest(it, 'To check the result', command('show', scope))
}
