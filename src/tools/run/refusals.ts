/** Explains failed requests, because many programs do not show the body of an error response. */
import type http from 'node:http'
import { isReadOnly } from '../../model/methods.ts'
import { MAX_BYTES } from '../../client/body.ts'
import type { Problem } from '../../client/errors.ts'
import { decodeScope } from '../../client/headers.ts'
import { BELOW_FLOOR, EARLIER_GENERATION } from '../../http/problems.ts'
import { repeatFlag } from './settings.ts'

export const CHECK_URL = "Check that --url is the proxy's data port, and not the API."

export const WAIT_LONGER = 'To wait longer, raise --takeover-timeout.'

/** Leaves out the query, which can hold credentials. */
export function describeRequest({ method = '', url = '' }: http.IncomingMessage): string {
  return `${method} ${url.replace(/[?#].*/s, '')}`
}

export function describeFailure(
  request: string,
  { statusCode = 0, headers }: http.IncomingMessage,
): string {
  return `${request} failed with ${statusCode} (Fencing-Result: ${String(headers['fencing-result'])})`
}

/**
 * See `ErrorResponse.text`. The start of a long body is enough, because the proxy's own are short.
 */
export function readBody(
  method: string | undefined,
  response: http.IncomingMessage,
): Promise<string | undefined> {
  return new Promise((resolve) => {
    let body = ''
    response.on('data', (chunk: Buffer) => {
      if (body.length < MAX_BYTES) body += chunk.toString()
      else resolve(body)
    })
    // An ingress may have compressed the body.
    const isReadable = method !== 'HEAD' && response.headers['content-encoding'] === undefined
    response.once('close', () => resolve(response.complete && isReadable ? body : undefined))
  })
}

/** Node sets `req` on every response that a client receives, but its types omit it. */
type Response = http.IncomingMessage & { readonly req?: http.ClientRequest }

/**
 * Returns advice on a refusal, in terms of the flags of `run` where possible. The proxy's own
 * advice is meant for programs that handle tokens themselves.
 */
export function adviseOn(
  { headers, req }: Response,
  { detail = '' }: Problem,
  owned: readonly string[],
): string {
  const [scope = ''] = String(headers['fencing-scope'] ?? '')
    .split(', ')
    .map(decodeScope)
  const result = String(headers['fencing-result'])
  // A route that takes only declared names has no scope of its own, and its explanation lists the
  // names.
  const needsScope =
    ['unissued', 'unscoped'].includes(result) && scope !== '' && !owned.includes(scope)
  const method = req?.method ?? ''
  if (isReadOnly(method) && (needsScope || result === 'unmatched'))
    return `The proxy treats ${method} as a write. If it only reads in your API, add a route with methods: [${method}] and mode: pass before the proxy's other routes.`
  if (needsScope)
    return `It writes to ${scope}, but this run owns only ${owned.join(', ')}. Add ${repeatFlag('--scope', [scope])}.`
  // The proxy's own text may recommend `run`.
  if (result === 'missing')
    return "The proxy expects the token in another header. Set --token-header to the proxy's token.header."
  return detail
}

/**
 * Extends the advice for a command that uses `{url}` in a nested run. A request for another scope
 * or route was probably meant for the nested run.
 */
export function addNestingAdvice({ headers }: http.IncomingMessage, advice: string): string {
  if (!['unissued', 'unscoped', 'unmatched'].includes(String(headers['fencing-result'])))
    return advice
  return `{url} is the outer run's URL, also inside a nested run. If the request was meant for the nested run, use $FENCING_URL there. Otherwise: ${advice}`
}

/** `problem` is the body of the refusal. */
export function explainOvertaken(problem = ''): string {
  if (problem.includes(BELOW_FLOOR.title))
    return 'a prune has made the token stale; lock again for a new one'
  if (problem.includes(EARLIER_GENERATION.title))
    return 'the token is from an earlier generation; lock again for a new one'
  return 'the scope has a newer owner'
}
