/** What to do about writes that are refused, or would be. */
import { isReadOnly, readingWord } from '../../base/methods.ts'
import type { Advice } from '../diagnosis/advice.ts'
import type {
  NoRoute,
  PossibleRead,
  Refusals,
  WriteExample,
  WritesRefused,
} from '../findings/finding.ts'
import type { Launch, Overview } from '../views.ts'
import { listFirst, listNames, readable } from '../words.ts'
import { adviseChange, fileWithRoutes, moveIntoFile, runCommand } from './commands.ts'
import { nameRequest, nameWriter, nameWriters } from './wording.ts'

export function remedyRefusals(finding: Refusals, overview: Overview): Advice[] {
  if (finding.handling === 'passed') return []
  const questions = askIfReads(finding, overview)
  if (questions.length > 0 && isReadOnly(finding.example.method)) return questions
  if (finding.uncorrected?.length === 0) return questions
  return [...remedyReason(finding, overview), ...questions]
}

/** Only the user knows whether a request reads. */
export function askIfReads({ reads = [] }: Refusals | NoRoute, { launch }: Overview): Advice[] {
  if (reads.length === 0) return []
  const requests = listNames(reads.map(nameRequest))
  const fenced = reads.find(({ suggestion }) => suggestion.kind === 'optional')
  const why = [
    'Without a token, such a request then passes unfenced.',
    reads.length > 1 && 'Leave out the line of any that can write.',
    fenced &&
      `With missingToken: pass, one that has a token is still fenced. That is offered because ${nameAlike(fenced)} has come with a token.`,
  ]
  const lead = `${reads.length > 1 ? 'Do' : 'Does'} ${requests} only read${fenced ? ' when sent without a token' : ''}? If so,`
  const routes = reads.map(({ suggestion }) => suggestion)
  return adviseChange({ lead, why: why.filter(Boolean).join(' '), place: 'start', routes }, launch)
}

/** The records know only the word by which a request with a token said that it reads. */
function nameAlike({ method, path }: PossibleRead): string {
  if (isReadOnly(method)) return `a ${method} request`
  return `a request with "${readingWord(method, path) ?? ''}" in its last path segment`
}

/** Completes "make the worker send …". */
export function nameHeaders(launch: Launch | undefined, name: string): string {
  return `the headers "Fencing-Token-Scope: ${readable(name)}" and "${tokenHeaderOf(launch)}: TOKEN"`
}

function tokenHeaderOf(launch: Launch | undefined): string {
  return launch?.tokenHeader ?? 'Fencing-Token'
}

export function nameAllowed(patterns: readonly string[]): string {
  const names = listFirst(
    patterns.map((pattern) => readable(pattern)),
    10,
  )
  return `The allowed ${patterns.length > 1 ? 'names are' : 'name is'} ${names}.`
}

const NEEDS_NO_FENCE: Advice = {
  what: 'If a writer without a token holds no lock: does it change anything that a job under a lock changes? If not, it needs no fence, so point it at the API directly.',
  why: 'If that is impossible, see "Writers that need no fence" in the manual.',
}

export function remedyReason(refused: Refusals | WritesRefused, overview: Overview): Advice[] {
  const { route, reason } = refused
  // That finding has the remedy for such writes, and no reset helps.
  const isLockedOut = overview.findings.some(
    ({ kind, severity }) => kind === 'below_floor' && severity === 'action',
  )
  if (reason === 'stale' && isLockedOut) return []
  const { uncorrected, example }: Partial<Refusals> = 'example' in refused ? refused : {}
  const who = uncorrected ? listFirst(uncorrected.map(nameWriter)) : nameWriters(refused)
  const patterns = overview.routes.find((one) => one.route === route && one.declare)?.declare
  const remedy =
    (patterns && remedyDeclared(reason, who, patterns, overview)) ??
    remedyAny(reason, who, overview, uncorrected?.[0] ?? example)
  // The routes of the file may be meant for these requests.
  return reason === 'missing'
    ? [...moveIntoFile(overview.launch), remedy, NEEDS_NO_FENCE]
    : [remedy]
}

/** For a route on which the workers name their scopes. */
function remedyDeclared(
  reason: string,
  who: string,
  patterns: readonly string[],
  { launch, leases }: Overview,
): Advice | undefined {
  const [first = ''] = patterns
  const name = patterns.length > 1 || first.includes('{') ? 'NAME' : first
  const allowed = nameAllowed(patterns)
  const headers = nameHeaders(launch, name)
  switch (reason) {
    case 'missing':
      return {
        what: `Make ${who} send a token, and the name of its lock.`,
        why: leases
          ? `${allowed} Start the program with run, and give it {url} in place of the URL of the API. Or acquire a lease in it, and send ${headers}.`
          : `${allowed} Take TOKEN from your lock service, and send ${headers}, or let run add them. If you have no lock service, start the proxy with --leases.`,
        ...(launch && { command: runCommand(launch, name, leases) }),
      }
    case 'unscoped': {
      const file = fileWithRoutes(launch)
      const allow = file
        ? `add it to declare in ${file}, and reload`
        : `add it to ${launch?.given?.variable ?? '--declare'}`
      return {
        what: `Make ${who} send an allowed name beside the token.`,
        why: `Its name is missing or not allowed. ${allowed} Check the spelling first, because each name is a lock of its own. Only if it is a new lock, ${allow}. A write needs ${headers}.`,
      }
    }
    case 'unissued':
      return {
        what: `Make ${who} send the token of its lease, with the name that it has leased.`,
        why: 'A token is valid for one name, and includes the seal after the ~. For tokens from another lock service, run the proxy without leases.',
      }
    default:
      return undefined
  }
}

function remedyAny(
  reason: string,
  who: string,
  { launch, leases }: Overview,
  example?: WriteExample,
): Advice {
  const request = example === undefined ? 'such a request' : nameRequest(example)
  switch (reason) {
    case 'missing':
      return {
        what: `Make ${who} send a token.`,
        why: leases
          ? 'Start the program with fencing-proxy run, or acquire a lease in it.'
          : `Take it from your lock service, and send it in the header ${tokenHeaderOf(launch)}. Or start the proxy with --leases, and the program with fencing-proxy run.`,
      }
    case 'malformed':
      return {
        what: `Make ${who} send its token unchanged, in one header.`,
        why: 'It must not be above token.max. On a route that enforces, the response says what is wrong.',
      }
    case 'unissued':
      return {
        what: `Make ${who} hold the lease of the scope that it writes to.`,
        why: `A token is valid for one scope, and includes the seal after the ~. To see the scope of ${request}, run fencing-proxy history.`,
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
        why: 'fencing-proxy check with that path tells what does not fit.',
      }
    case 'stale':
    case 'superseded':
      return {
        what: `Find out why ${who} has an old token, while no newer owner writes.`,
        why: 'Stop a former owner that still retries. If your lock service has begun to count again, raise the generation of the tokens: see "Generations" in the manual.',
        command: 'fencing-proxy history --event stale_write',
      }
    case 'unmatched':
      return {
        what: `Correct the URL that ${who} uses, or add a route for it.`,
        why: 'Its paths are listed under "(no route)".',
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
