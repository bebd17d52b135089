/** What to do about writes that are refused, or would be. */
import { isReadOnly } from '../../base/methods.ts'
import type { Advice } from '../diagnosis/advice.ts'
import { readable } from '../diagnosis/words.ts'
import type { NoRoute, Refusals, Suggestion, WriteExample } from '../findings/finding.ts'
import { nameRequest, nameRoute, nameWriters } from './wording.ts'

export function remedyRefusals(finding: Refusals, hasLeases: boolean): Advice[] {
  const { route, reason, example, readingMethods } = finding
  if (finding.handling === 'passed') return []
  const forWrites = remedyReason(reason, nameWriters(finding), hasLeases, example)
  if (readingMethods.length === 0 || !route.startsWith('/')) return [forWrites]
  const methods = readingMethods.join(', ')
  const forReads = {
    what: `Let ${methods} pass, with a route before ${nameRoute(route)}.`,
    why: `Such a request only reads. Give the new route the same path, methods: [${methods}] and mode: pass.`,
  }
  return isReadOnly(example.method) ? [forReads] : [forWrites, forReads]
}

export function remedyReason(
  reason: string,
  who: string,
  hasLeases: boolean,
  example?: WriteExample,
): Advice {
  const request = example === undefined ? 'such a request' : nameRequest(example)
  // Searches and queries often use POST.
  const ifRead =
    example?.method === 'POST'
      ? ` If ${request} only reads, give it an earlier route with mode: pass.`
      : ''
  switch (reason) {
    case 'missing':
      return {
        what: `Make ${who} send a token.`,
        why: hasLeases
          ? `Start the program with fencing-proxy run, or acquire a lease in it.${ifRead}`
          : `Take it from your lock service. Or start the proxy with --leases, and the program with fencing-proxy run.${ifRead}`,
      }
    case 'malformed':
      return {
        what: `Make ${who} send its token unchanged, in one header.`,
        why: 'It must not be above token.max. The response says what is wrong, once the route enforces.',
      }
    case 'unissued':
      return {
        what: `Make ${who} hold the lease of the scope that it writes to.`,
        why: `A token is valid for one scope, and includes the seal after the ~. fencing-proxy check tells the scope of ${request}.`,
      }
    case 'forbidden':
      return {
        what: `If ${who} should write here, check its key or certificate.`,
        why: 'It needs an entry in the setting clients that covers the scope.',
      }
    case 'ambiguous':
    case 'unscoped':
      return {
        what: `Make the routes fit ${request}, or correct ${who}.`,
        why: `fencing-proxy check with that path tells what does not fit.${ifRead}`,
      }
    case 'repeated':
      return {
        what: `Make ${who} use a new token for each write.`,
        why: 'The route has repeat: once. If one owner writes several times, remove that.',
      }
    case 'busy':
      return {
        what: 'See what the writes wait for.',
        why: 'If nobody waits now, the log lines write_refused name the cause.',
        command: 'fencing-proxy scopes --waiting',
      }
    case 'unavailable':
      return {
        what: 'Check the store, or finish a rollout that changes routes or leases.',
        why: 'The log lines store_error and write_refused name the cause.',
      }
    case 'guarantee_check_failed':
      return {
        what: 'Report this bug in fencing-proxy, with the log lines guarantee_check_failed.',
        why: 'The proxy could not confirm that these writes were in order, and did not forward them. Clients can try again.',
      }
    default:
      return { what: `Check the responses that ${who} gets.`, why: 'Each says what to do.' }
  }
}

const ADD = { observed: 'Add', passed: 'To fence them, add', refused: 'If they are yours, add' }

export function remedyNoRoute({ suggestions, unroutable, handling }: NoRoute): Advice[] {
  const advice = suggestions.map((suggestion) => ({
    what: `${ADD[handling]} this at the end of routes in the configuration file, and reload.`,
    why: explain(suggestion),
    command: `- ${suggestion.route}`,
  }))
  if (unroutable === undefined) return advice
  const what = `Write a route for ${nameRequest(unroutable)} yourself, or change that request.`
  return [...advice, { what, why: readable(unroutable.detail, 400) }]
}

function explain({ kind, scope = '' }: Suggestion): string {
  switch (kind) {
    case 'narrow':
      return `Each id gets a scope, such as ${readable(scope)}.`
    case 'wide':
      return `These writes share the one scope ${readable(scope)}, which is safe. You can split it, so that several workers can write at once.`
    case 'pass':
      return 'These methods only read.'
    default:
      return kind satisfies never
  }
}
