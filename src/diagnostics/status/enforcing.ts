/** What is observed, and when to enforce. */
import { unique } from '../../base/lists.ts'
import { capitalized } from '../../base/text.ts'
import type { Advice } from '../diagnosis/advice.ts'
import type { Finding, NotEnforcing } from '../findings/finding.ts'
import { mayRejectHost } from '../../http/headers.ts'
import type { Overview } from '../views.ts'
import { ago, countOf, counted, listFirst, thousands, zonedTime } from '../words.ts'
import { SAME_PLACE, serveCommand } from './commands.ts'
import { nameRequest, nameUserAgent } from './wording.ts'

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

const ONE_CHANGE = {
  what: 'Make one change at a time, run the jobs, and look here again.',
  why: 'When the writes would pass, this says how to enforce.',
}

const SEND_TOKEN = {
  what: 'Run a job with a token, and look here again.',
  why: 'Enforce only after a write that would pass has succeeded at the API.',
}

export function describeNotEnforcing(finding: NotEnforcing, overview: Overview) {
  const { enforcing, observing, byFlag, writes, wouldRefuse, until, isPassing } = finding
  if (observing === 0 && !byFlag) return NOTHING_FENCED
  const title =
    enforcing === 0
      ? 'Not enforcing yet.'
      : `${capitalized(counted(observing, 'route'))} ${observing === 1 ? 'does' : 'do'} not enforce yet.`
  const invalid = overview.findings.find((one) => one.kind === 'invalid_requests')
  const already =
    invalid === undefined
      ? ''
      : `${countOf(invalid.count, 'invalid request', 'was', 'were')} refused, as in every mode. `
  const write = invalid === undefined ? 'write' : 'valid write'
  if (writes === 0)
    return { title, text: `${already}No ${write} has been observed yet.`, advice: [SEND_TRAFFIC] }
  const now = Date.parse(overview.now)
  const refused = wouldRefuse === 0 && invalid === undefined ? 'none' : thousands(wouldRefuse)
  const share = `${refused} of ${countOf(writes, write)}`
  const last = until === undefined ? '' : `, the last ${ago(until, now)}`
  const passing = isPassing && until !== undefined ? zonedTime(Date.parse(until), now) : undefined
  const warnings = warnOfUncorrected(overview)
  const isCorrected = passing !== undefined && warnings.length === 0
  const since = isCorrected ? ` Every write after ${passing} would have passed.` : ''
  const obstacle = findObstacle(finding, overview)
  return {
    title,
    text: `${already}Enforcing would have refused ${share} since ${zonedTime(Date.parse(finding.since), now)}${last}.${since}`,
    advice: obstacle
      ? [obstacle]
      : [...warnings, enforce(finding, passing, warnings.length > 0, overview)],
  }
}

/** The step that must come before the advice to enforce. */
function findObstacle(finding: NotEnforcing, { findings, now }: Overview): Advice | undefined {
  const { observing, isPassing, unlistedUntil, withoutSuccess } = finding
  const needsAction = (kind: Finding['kind']) =>
    findings.some((one) => one.kind === kind && one.severity === 'action')
  if (needsAction('no_route')) return ONE_CHANGE
  if (withoutSuccess?.status !== undefined) {
    const { count, status } = withoutSuccess
    const host = mayRejectHost(status)
      ? ' If the API checks the Host header, give run the flag --host.'
      : ''
    return {
      what: 'Before you enforce, find out why the API rejects the writes that have a token.',
      why: `${countOf(count, 'write')} would have passed, but the API has answered none below 400. Its lowest status was ${status}.${host}`,
    }
  }
  if (needsAction('refusals') && !isPassing) return ONE_CHANGE
  if (unlistedUntil !== undefined) {
    return {
      what: 'Keep observing, and look here again after every job has run.',
      why: `Some writes that would be refused are only counted, as "others", so the proxy cannot tell whether you have corrected them. The last was ${ago(unlistedUntil, Date.parse(now))}, and this step ends 26 hours after it.`,
    }
  }
  // Without a route, the proxy starts only with --observe.
  if (observing === 0) return SEND_TRAFFIC
  return withoutSuccess && SEND_TOKEN
}

function warnOfUncorrected({ findings }: Overview): Advice[] {
  return findings.flatMap((finding) => {
    if (finding.kind !== 'refusals' || finding.severity !== 'action') return []
    const requests = unique(
      (finding.uncorrected ?? []).map(({ userAgent, ...request }) =>
        userAgent === undefined
          ? nameRequest(request)
          : `${nameRequest(request)} (${nameUserAgent(userAgent)})`,
      ),
    )
    if (requests.length === 0) return []
    const how =
      finding.reason === 'missing' ? 'with a token since' : 'since in a form that would pass'
    const isOne = requests.length === 1
    return {
      what: `${listFirst(requests)} ${isOne ? 'has' : 'have'} not come ${how}.`,
      why: `Enforcing refuses ${isOne ? 'it if it comes' : 'them if they come'} again.`,
    }
  })
}

/** `passing` is the time since which every write would have passed, after some that would not. */
function enforce(
  finding: NotEnforcing,
  passing: string | undefined,
  hasWarnings: boolean,
  { launch }: Overview,
): Advice {
  const also = hasWarnings ? ', and you have corrected or moved those writers' : ''
  const when = `When every job has run once${passing === undefined ? '' : ` since ${passing}`}${also}`
  const why =
    'The proxy knows nothing about a job that has not run yet. It will not wait for writes that it has only observed, so first stop all writes, and wait until the API has finished them. Wait for the time in settle. If that is not set, wait 5 seconds, or responseTimeout if a write has just failed.'
  if (!finding.byFlag)
    return { what: `${when}, set mode: enforce on the routes that observe, and reload.`, why }
  const what = `${when}, restart the proxy without --observe.`
  if (launch === undefined) return { what, why }
  const command = serveCommand({ ...launch, observe: false }, launch.given)
  return { what, why: `${why} ${SAME_PLACE}`, command }
}
