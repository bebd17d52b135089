/** The words for a condition. The replica that raised it has sent them, so it may be one that this version lacks. */
import type { LastingCondition } from '../findings/finding.ts'
import { readable, sentence, zonedTime } from '../words.ts'
import { atReplica, type Described } from './wording.ts'

const MAX_LENGTH = 700

export function lastingCondition(finding: LastingCondition, now: number): Described {
  const { event, summary, cause, remedy, since } = finding
  const text = atReplica(finding) + readable(cause, MAX_LENGTH)
  // A setting or a path at the start keeps its case.
  const isName = event === 'config_warning' || /^\S*[A-Z.[/:-]/.test(text)
  const [what = '', ...why] = readable(remedy, MAX_LENGTH).split(/(?<=\.) /)
  const logged = `The log has ${readable(event)}, since ${zonedTime(Date.parse(since), now)}.`
  return {
    title: readable(summary, MAX_LENGTH),
    text: `${isName ? text.replace(/\.?$/, '.') : sentence(text)} ${logged}`,
    advice: [{ what, why: why.join(' ') }],
  }
}
