/** The words for findings about single scopes. */
import { capitalized } from '../../base/text.ts'
import { adviseOnHighMark } from '../diagnosis/advice.ts'
import type { ScopesAffected } from '../findings/finding.ts'
import type { Overview } from '../views.ts'
import { command, counted, listNames, readable } from '../words.ts'
import { onlyObserved } from './mark-text.ts'
import type { Described } from './wording.ts'

export function scopesAffected(
  { kind, scopes, isCut }: ScopesAffected,
  { busy }: Overview,
): Described {
  const [first = ''] = scopes
  const isOne = scopes.length === 1 && !isCut
  const count = isCut ? `${scopes.length} or more scopes` : counted(scopes.length, 'scope')
  const names = scopes.slice(0, 3).map((scope) => readable(scope))
  const where = scopes.length > names.length ? `${names.join(', ')} and others` : listNames(names)
  const look = { what: `Look at ${readable(first)}.`, command: command('show', first) }
  const advice = [{ ...look, why: 'Its diagnosis says what to do.' }]
  switch (kind) {
    case 'scopes_stuck':
      return {
        title: `${capitalized(count)} ${isOne ? 'is' : 'are'} stuck.`,
        text: `New owners have waited for longer than the settings allow in ${where}.`,
        advice,
      }
    case 'scopes_waiting':
      return {
        title: `New owners wait in ${count}.`,
        text: `In ${where}, they wait for older writes or for a silent holder's lease. The wait is long, but the settings allow it, and it ends by itself.`,
        advice: [
          { ...look, why: 'Its diagnosis says when the wait ends, and what can shorten it.' },
        ],
      }
    case 'mark_too_high':
      return {
        title: scopes.length === 1 ? 'A mark seems too high.' : 'Several marks seem too high.',
        text: `Rising tokens stay far below the mark in ${where}, so the fence takes each new owner for stale. Either the lock service has begun to count again, or a client has sent a wrong token.`,
        advice: [...advice, ...adviseOnHighMark(first)],
      }
    case 'locked_out':
      return {
        title: onlyObserved(scopes, busy)
          ? `Enforcing would let nobody write to ${count}.`
          : `Nobody can write to ${count}.`,
        text: `In ${where}, an operator has locked out the last owner, which still uses its old token. There is no new owner yet.`,
        advice,
      }
    case 'no_response_yet':
      return {
        title: `Writes in ${count} have no response yet.`,
        text: `The API has been silent for over 30 s in ${where}. Nobody has to wait for that.`,
        advice,
      }
    default:
      return kind satisfies never
  }
}
