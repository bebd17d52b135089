/** The words for findings about writes that were refused, or would be. */
import type { NoRoute, Refusals } from '../findings/finding.ts'
import { ago, countOf } from '../words.ts'
import { nameReason, nameRoute, nameWriters, type Described } from './wording.ts'

export function unordered(finding: Refusals, now: number): Described {
  const { kind, severity, route, count, until } = finding
  const from = `to ${nameRoute(route)} from ${nameWriters(finding)}`
  const last = count === 1 ? ago(until, now) : `the last ${ago(until, now)}`
  const isPast = severity === 'note'
  const advice = [
    {
      what: 'Check the data that the old owners wrote to.',
      why: 'It may have replaced newer data.',
      command: `fencing-proxy history --event ${kind === 'stale_forwarded' ? 'stale_write' : 'write'}`,
    },
  ]
  if (kind === 'stale_forwarded') {
    return {
      title: isPast
        ? 'Late writes were let through before the route enforced.'
        : 'Late writes are let through.',
      text: `${countOf(count, 'stale write')} ${from} ${count === 1 ? 'was' : 'were'} forwarded, ${last}.`,
      advice,
    }
  }
  return {
    title: `Writes of two owners overlapped${isPast ? ' before the route enforced' : ''}.`,
    text: `${countOf(count, 'write')} ${from} had not ended when a newer owner's began, ${last}. Enforcing holds the newer write back.`,
    advice,
  }
}

/** The table of routes has the details. */
export function listed(finding: Refusals | NoRoute, now: number): Omit<Described, 'advice'> {
  const { severity, handling, count, until } = finding
  const isUnrouted = finding.kind === 'no_route'
  const writes = `${countOf(count, 'write')} ${isUnrouted ? 'without a route' : `to ${nameRoute(finding.route)}`}`
  const reason = isUnrouted ? '' : `: ${nameReason(finding.reason)}`
  const was = count === 1 ? 'was' : 'were'
  const text = `${count === 1 ? 'That' : 'The last'} was ${ago(until, now)}.`
  if (handling === 'refused') return { title: `${writes} ${was} refused${reason}.`, text }
  if (handling === 'passed')
    return {
      title: `${writes} passed unfenced${reason}.`,
      text: `${severity === 'note' ? 'The settings ask for that.' : 'A token came with such a write, but no route compares it.'} ${text}`,
    }
  if (severity !== 'note') return { title: `${writes} would be refused${reason}.`, text }
  return {
    title: `${writes} would be refused now${reason}.`,
    text: `${text} The proxy did not enforce then.`,
  }
}
