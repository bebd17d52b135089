/** The words for findings about single scopes. */
import { capitalized } from '../../base/text.ts'
import { resetAdvice } from '../diagnosis/advice.ts'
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
  const advice = [
    {
      what: `Look at ${readable(first)}.`,
      why: 'Its diagnosis says what to do.',
      command: command('show', first),
    },
  ]
  switch (kind) {
    case 'scopes_stuck':
      return {
        title: `${capitalized(count)} ${isOne ? 'is' : 'are'} stuck.`,
        text: `New owners wait in ${where}.`,
        advice,
      }
    case 'mark_too_high':
      return {
        title: scopes.length === 1 ? 'A mark seems too high.' : 'Several marks seem too high.',
        text: `Rising tokens stay far below the mark in ${where}, so the fence takes each new owner for stale. If a client has sent a wrong token, lower the mark with fencing-proxy reset, and set token.max.`,
        advice: [...advice, resetAdvice(first)],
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
        text: `The API has worked for over 30 s in ${where}. Nobody has to wait for that.`,
        advice,
      }
    default:
      return kind satisfies never
  }
}
