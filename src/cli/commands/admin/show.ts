/** `fencing-proxy show`. */
import type { Overview, ScopeView } from '../../../explain/views.ts'
import { scopeSettingsOf } from '../../../explain/scope/situation.ts'
import { diagnosisOf } from '../../../explain/scope/diagnosis.ts'
import { withCause } from '../../../explain/scope/unmarked.ts'
import { describeScopeStatus } from '../../../explain/status/of-scope.ts'
import { sanitize, sanitizedJson } from '../../output/sanitize.ts'
import { RefusedError } from '../../admin-client.ts'
import { showDiagnosis } from '../../output/show.ts'
import { withStoreOf } from './status.ts'
import { type AdminFlags, type AdminRun, noteTroubles, printAdvice, scopePath } from './run.ts'

export async function show(it: AdminRun, scope: string, { json }: AdminFlags): Promise<void> {
  const { host, proxy } = it
  const view = (await proxy.ask({ path: scopePath(scope) }).catch(async (error: unknown) => {
    if (!(error instanceof RefusedError) || error.status !== 404 || json) throw error
    const overview = await noteFindings(it)
    const { title, status, detail } = error
    throw new RefusedError({ title, status, detail: withCause(detail, overview) })
  })) as ScopeView
  if (json) {
    noteTroubles(host, [view.trouble])
    return host.print(`${sanitizedJson(view)}\n`)
  }
  const overview = (await proxy.ask({ path: '/overview' })) as Overview
  const now = await proxy.now()
  const diagnosis = diagnosisOf(view, scopeSettingsOf(overview), now)
  const status = describeScopeStatus(view, diagnosis.advice, overview)
  await printAdvice(
    it,
    showDiagnosis(view, diagnosis, status, withStoreOf(overview, it.place), host.screen, now),
  )
}

/** Prints the proxy's findings that may explain why a scope has no mark, and returns them. */
async function noteFindings({ host, proxy }: AdminRun): Promise<Overview> {
  const overview = (await proxy.ask({ path: '/overview' })) as Overview
  const { statements } = describeScopeStatus({ history: [] }, [], overview)
  for (const { title, text } of statements) host.note(sanitize(`${title} ${text}`))
  return overview
}
