/** What is observed, and when to enforce. */
import { capitalized } from '../../base/text.ts'
import type { Advice } from '../diagnosis/advice.ts'
import { counted, thousands, zonedTime } from '../diagnosis/words.ts'
import type { Finding, NotEnforcing } from '../findings/finding.ts'
import type { Overview } from '../views.ts'
import { SAME_PLACE, serveCommand } from './commands.ts'
import { ago, countOf } from './wording.ts'

const NOTHING_FENCED = {
  title: 'Nothing is fenced.',
  text: 'Every route has mode: pass, so no token is compared or recorded.',
  advice: [
    {
      what: 'Remove mode: pass from the routes that write.',
      why: 'To try that first, use mode: observe.',
    },
  ],
}

const SEND_TRAFFIC = {
  what: 'Send the traffic of all workers through the proxy.',
  why: 'Then look here again, to see what enforcing would refuse.',
}

export function describeNotEnforcing(finding: NotEnforcing, overview: Overview) {
  const { enforcing, observing, byFlag, writes, wouldRefuse, until, isPassing } = finding
  if (observing === 0 && !byFlag) return NOTHING_FENCED
  const title =
    enforcing === 0
      ? 'Not enforcing yet.'
      : `${capitalized(counted(observing, 'route'))} ${observing === 1 ? 'does' : 'do'} not enforce yet.`
  if (writes === 0)
    return { title, text: 'No write has been observed yet.', advice: [SEND_TRAFFIC] }
  const now = Date.parse(overview.now)
  const share = `${wouldRefuse === 0 ? 'none' : thousands(wouldRefuse)} of ${countOf(writes, 'write')}`
  const last = until === undefined ? '' : `, the last ${ago(until, now)}`
  const passing = isPassing && until !== undefined ? zonedTime(Date.parse(until), now) : undefined
  const since =
    passing === undefined ? '' : ` Every write since then, ${passing}, would have passed.`
  return {
    title,
    text: `Enforcing would have refused ${share} since ${zonedTime(Date.parse(finding.since), now)}${last}.${since}`,
    advice: [nextStep(finding, passing, overview)],
  }
}

/** `passing` is the time since which every write would have passed, after some that would not. */
function nextStep(finding: NotEnforcing, passing: string | undefined, overview: Overview): Advice {
  const { findings, launch } = overview
  const needsAction = (kind: Finding['kind']) =>
    findings.some((one) => one.kind === kind && one.severity === 'action')
  if (needsAction('no_route') || (needsAction('refusals') && passing === undefined)) {
    return {
      what: 'Make one change at a time, run the jobs, and look here again.',
      why: 'When the writes would pass, this says how to enforce.',
    }
  }
  // Without a route, the proxy starts only with --observe.
  if (finding.observing === 0) return SEND_TRAFFIC
  const when = `When every job has run once${passing === undefined ? '' : ` since ${passing}`}`
  const why =
    'The proxy knows nothing about a job that has not run yet. Observed writes do not settle, so first pause the workers for as long as the API may still apply one: settle, or 5 seconds if that is not set, or responseTimeout if a write has just failed.'
  if (!finding.byFlag)
    return { what: `${when}, set mode: enforce on the routes that observe, and reload.`, why }
  const what = `${when}, restart the proxy without --observe.`
  if (launch === undefined) return { what, why }
  const command = serveCommand({ ...launch, observe: false }, launch.given)
  return { what, why: `${why} ${SAME_PLACE}`, command }
}
