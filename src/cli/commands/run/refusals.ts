/** Explains failed requests, because many programs do not show the body of an error response. */
import type http from 'node:http'
import { isReadOnly } from '../../../base/methods.ts'
import type { Problem } from '../../../client/errors.ts'
import { decodeScope } from '../../../client/headers.ts'
import type { Ownership } from './ownership.ts'

/** The proxy's own error responses are much shorter. */
const MAX_PROBLEM_LENGTH = 64 * 1024

/** Leaves out the query, which can hold credentials. */
export function describeFailure(
  { method = '', url = '' }: http.IncomingMessage,
  { statusCode = 0, headers }: http.IncomingMessage,
): string {
  const result = headers['fencing-result']
  const cause =
    typeof result === 'string' && result !== 'accepted' ? ` (Fencing-Result: ${result})` : ''
  return `${method} ${url.replace(/[?#].*/s, '')} failed with ${statusCode}${cause}`
}

/** Calls `then` with the proxy's explanation, or with undefined if the response has none. */
export function readProblem(
  response: http.IncomingMessage,
  then: (problem: Problem | undefined) => void,
): void {
  if (response.headers['content-type'] !== 'application/problem+json') {
    then(undefined)
    return
  }
  let body = ''
  response.on('data', (chunk: Buffer) => {
    if (body.length < MAX_PROBLEM_LENGTH) body += chunk.toString()
  })
  response.once('close', () => then(parseProblem(body)))
}

function parseProblem(body: string): Problem | undefined {
  try {
    const problem = JSON.parse(body) as Problem
    return problem.type?.startsWith('urn:fencing-proxy:') ? problem : undefined
  } catch {
    return undefined
  }
}

/** Node sets `req` on every response that a client receives, but its types omit it. */
type Response = http.IncomingMessage & { readonly req?: http.ClientRequest }

/** The proxy's advice is for programs that handle tokens. The user of `run` has only its flags. */
export function adviseOn(
  { headers, req }: Response,
  problem: Problem | undefined,
  { leases }: Ownership,
): string {
  const owned = leases.map(({ scope }) => scope)
  const [scope = ''] = String(headers['fencing-scope'] ?? '')
    .split(', ')
    .map(decodeScope)
  const result = String(headers['fencing-result'])
  const needsScope = ['unissued', 'unscoped'].includes(result)
  const method = req?.method ?? ''
  if (isReadOnly(method) && (needsScope || result === 'unmatched'))
    return `${method} only reads, but the proxy treats it as a write. Add an earlier route to the proxy's configuration, with methods: [${method}] and mode: pass.`
  if (needsScope && scope !== '' && !owned.includes(scope))
    return `It writes to ${scope}, but this run owns only ${owned.join(', ')}. Add --scope ${scope}.`
  // The proxy's own text may recommend `run`.
  if (result === 'missing' && problem !== undefined)
    return "The proxy expects the token in another header. Name the proxy's token.header with --token-header."
  return problem?.detail ?? ''
}

/** For a command with `{url}` in a nested run. A request for another scope or route was probably meant for that run. */
export function addNestingAdvice({ headers }: http.IncomingMessage, advice: string): string {
  if (!['unissued', 'unscoped', 'unmatched'].includes(String(headers['fencing-result'])))
    return advice
  return `{url} is the outer run's URL, also inside a nested run. If the request was meant for the nested run, use $FENCING_URL there. Otherwise: ${advice}`
}
