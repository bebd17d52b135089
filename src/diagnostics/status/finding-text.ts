/** Selects the words for each kind of finding. */
import type { Finding } from '../findings/finding.ts'
import type { Overview } from '../views.ts'
import { readable } from '../words.ts'
import { lastingCondition } from './condition-text.ts'
import { describeNotEnforcing } from './enforcing.ts'
import { belowFloor } from './floor-text.ts'
import { invalidRequests } from './invalid-text.ts'
import { marksLost, unlessMarkIsWrong } from './mark-text.ts'
import { namesConflict, unlistedProxy } from './name-text.ts'
import { remedyNoRoute } from './no-route.ts'
import { listed, unordered } from './refusal-text.ts'
import { remedyRefusals } from './remedies.ts'
import { scopesAffected } from './scope-text.ts'
import { modesDiffer, settlingAfterCrash, storeFailing, unreadable } from './source-text.ts'
import {
  failing,
  leasesRefused,
  nothingFencedYet,
  unreachable,
  writesRefused,
} from './streak-text.ts'
import { settleNotConfigured, timeLimit } from './time-text.ts'
import type { Described } from './wording.ts'

export function describeFinding(finding: Finding, overview: Overview): Described {
  const now = Date.parse(overview.now)
  switch (finding.kind) {
    case 'store_failing':
      return storeFailing(finding, overview)
    case 'marks_lost':
      return marksLost(finding, overview, now)
    case 'below_floor':
      return belowFloor(finding, now)
    case 'condition':
      return lastingCondition(finding, now)
    case 'history_unreadable':
    case 'replica_unreadable':
      return unreadable(finding, overview)
    case 'modes_differ':
      return modesDiffer(finding)
    case 'api_unreachable':
      return unreachable(finding, overview, now)
    case 'writes_failing':
      return failing(finding, now)
    case 'writes_refused':
      return writesRefused(finding, overview, now)
    case 'leases_refused':
      return leasesRefused(finding, overview, now)
    case 'response_timeout':
    case 'settle_too_short':
      return timeLimit(finding, now)
    case 'settle_not_configured':
      return settleNotConfigured(finding, now)
    case 'stale_forwarded':
    case 'writes_overlapped':
      return unordered(finding, now)
    case 'refusals':
      return { ...listed(finding, now), advice: remedyRefusals(finding, overview) }
    case 'no_route':
      return { ...listed(finding, now), advice: remedyNoRoute(finding, overview) }
    case 'scopes_stuck':
    case 'scopes_waiting':
    case 'mark_too_high':
    case 'locked_out':
    case 'no_response_yet':
      return scopesAffected(finding, overview)
    case 'names_conflict':
      return namesConflict(finding, now)
    case 'invalid_requests':
      return invalidRequests(finding, now)
    case 'unlisted_proxy':
      return unlistedProxy(finding, now)
    case 'settling_after_restart':
      return settlingAfterCrash(finding, now)
    case 'not_enforcing':
      return unlessMarkIsWrong(describeNotEnforcing(finding, overview), overview)
    case 'nothing_fenced_yet':
      return nothingFencedYet(finding, now)
    default:
      return fromNewerVersion(finding satisfies never)
  }
}

function fromNewerVersion({ kind }: { readonly kind: string }): Described {
  return {
    title: `The proxy reports ${readable(kind)}.`,
    text: 'This version cannot explain it.',
    advice: [
      {
        what: "Run status with the proxy's own version.",
        why: 'Or read the facts in status --json.',
      },
    ],
  }
}
