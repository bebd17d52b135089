/** The words for findings about `responseTimeout` and `settle`. */
import { formatDuration } from '../../base/duration.ts'
import type { SettleNotConfigured, TimeLimit } from '../findings/finding.ts'
import { ago, duration } from '../words.ts'
import { nameRequest, nameRoute, nameWriter, type Described } from './wording.ts'

export function timeLimit(finding: TimeLimit, now: number): Described {
  const { kind, route, example, at, durationMs, limitMs } = finding
  const write = `${nameRequest(example)} from ${nameWriter(example)}`
  const limit = formatDuration(limitMs)
  const where = route.startsWith('/') ? ` of ${nameRoute(route)}` : ''
  const ends = 'This finding ends when the limit is higher, or 26 hours after the last such write.'
  if (kind === 'response_timeout') {
    return {
      title: 'A write has outlasted responseTimeout.',
      text: `${write} got no response, ${ago(at, now)}. upstream.responseTimeout is ${limit}, and no settle is set. Such a write can land after a newer owner's.`,
      advice: [
        {
          what: `Raise upstream.responseTimeout, or set the settle${where}, above the longest write.`,
          why: ends,
        },
      ],
    }
  }
  const wait =
    finding.isDefault === true
      ? `no settle is set, so newer owners wait only ${limit}`
      : `settle is ${limit}`
  return {
    title: 'The settle time is too short.',
    text: `${write} took ${duration(durationMs, 'exact')}, ${ago(at, now)}, but ${wait}. After a crash, a store outage or a responseTimeout, such a write can land after a newer owner's.`,
    advice: [
      {
        what: `Set the settle${where} above the longest write, including its time in the API's queue.`,
        why: `If the request only reads, as a subscription does, give it a route with mode: pass instead. ${ends}`,
      },
    ],
  }
}

export function settleNotConfigured(
  { route, status, at }: SettleNotConfigured,
  now: number,
): Described {
  const remedy =
    status < 400
      ? {
          what: 'Set settle to the longest time that its queue needs.',
          why: `If the ${status} is final, remove it from settleAfter instead.`,
        }
      : {
          what: "Set settle above the longest write, or raise the gateway's timeout.",
          why: 'Until then, newer owners wait for as long as upstream.responseTimeout.',
        }
  return {
    title: `The API may keep working after a ${status}.`,
    text: `A write to ${nameRoute(route)} got one ${ago(at, now)}, and no settle is set. The proxy cannot see when that work ends.`,
    advice: [remedy],
  }
}
