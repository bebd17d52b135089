/** The words for requests that were refused before they had a route. */
import { sumBy } from '../../base/lists.ts'
import type { InvalidRequests } from '../findings/finding.ts'
import { ago, countOf, readable, sentence, thousands, zonedTime } from '../words.ts'
import { nameSender, type Described } from './wording.ts'

const NAMED = 3

const CORRECT = {
  what: 'Correct the invalid requests that have a token.',
  why: 'No mode lets them pass. Percent-encode all characters outside ASCII in a URL. The log has each as request_refused.',
}

export function invalidRequests(finding: InvalidRequests, now: number): Described {
  const { severity, count, since, until, requests } = finding
  const named = requests.slice(0, NAMED)
  const lines = named.map(({ method, sender, hasToken, reason, count }) => {
    const what = method === undefined ? '' : ` ${readable(method, 20)}`
    const token = hasToken ? ', with a token' : ''
    return `${thousands(count)}${what} from ${nameSender(sender)}${token}: ${sentence(readable(reason, 200))}`
  })
  const others = count - sumBy(named, (one) => one.count)
  if (others > 0 && named.length > 0) lines.push(`Others: ${thousands(others)}.`)
  const summary = `The count began at ${zonedTime(Date.parse(since), now)}, and the last came ${ago(until, now)}.`
  return {
    title: `${countOf(count, 'request', 'was', 'were')} refused as invalid.`,
    text: [summary, ...lines].join(' '),
    advice: severity === 'note' ? [] : [CORRECT],
  }
}
