/** Watches the responses to the command's requests, and tells the user what they mean. */
import type http from 'node:http'
import { isReadOnly } from '../base/methods.ts'
import { parseJson } from '../client/body.ts'
import { isOvertaken } from '../client/headers.ts'
import { isFromProxy, problemOf } from '../client/refusal.ts'
import { mayRejectHost } from '../http/headers.ts'
import { BELOW_FLOOR, EARLIER_GENERATION } from '../http/problems.ts'
import { EXIT, RunError } from './exit.ts'
import { CHECK_URL, type Ownership } from './ownership.ts'
import {
  addNestingAdvice,
  adviseOn,
  describeFailure,
  describeRequest,
  readBody,
} from './refusals.ts'
import { repeatFlag, type RunSettings } from './settings.ts'

/** The methods that the proxy does not fence by default. */
const READS: ReadonlySet<string> = new Set(['GET', 'HEAD', 'OPTIONS', 'TRACE'])

export class Outcomes {
  readonly #settings: RunSettings
  readonly #ownership: Ownership
  readonly #say: (message: string) => void
  readonly #hasNestedUrl: boolean
  readonly #reported = new Set<string>()
  readonly #apiStatuses = new Set<number>()
  #hasRoutedWrite = false
  #hasUnmatchedWrite = false
  #hasPassedWithoutRoute = false
  #hasSuccessfulWrite = false

  constructor(
    settings: RunSettings,
    ownership: Ownership,
    say: (message: string) => void,
    hasNestedUrl: boolean,
  ) {
    this.#settings = settings
    this.#ownership = ownership
    this.#say = say
    this.#hasNestedUrl = hasNestedUrl
  }

  /** Call this before the body is read. Resolves to an error if the scope has a newer owner. */
  async check(
    req: http.IncomingMessage,
    response: http.IncomingMessage,
  ): Promise<RunError | undefined> {
    const { headers, statusCode: status = 0 } = response
    const header = (name: string) => headers[name]?.toString()
    const result = header('fencing-result')
    // An observed write may have a scope, but no result yet.
    this.#hasRoutedWrite ||=
      result === undefined ? 'fencing-scope' in headers : result !== 'unmatched'
    this.#hasUnmatchedWrite ||= result === 'unmatched'
    const body = status < 400 ? undefined : readBody(req, response)
    if (body === undefined || !(await isFromProxy({ header, text: () => body }))) {
      this.#noteForwarded(req, response, result)
      return undefined
    }
    const failure = describeFailure(req, response)
    if (isOvertaken(result, status)) {
      const why = explainOvertaken(result === 'stale' ? await body : undefined)
      return new RunError(EXIT.lost, `${failure}: ${why}`)
    }
    if (result === undefined) return undefined
    const advice = adviseOn(response, problemOf(parseJson((await body) ?? '')), this.#ownership)
    const full = this.#hasNestedUrl ? addNestingAdvice(response, advice) : advice
    this.sayOnce(`${result} ${isReadOnly(req.method ?? '')}`, `${failure}. ${full}`.trim())
    return undefined
  }

  /**
   * Prints the advice that depends on all responses together. Call this when the command has
   * exited. Advice that a correct job can also get is printed only if `isTerminal`, because cron
   * would mail it.
   */
  conclude(isTerminal: boolean): void {
    // A script may ignore the errors, and succeed.
    if (this.#mayRejectHost) {
      const statuses = [...this.#apiStatuses].sort().join(' or ')
      this.#adviseOnHost(`the API has responded only with ${statuses}`)
    }
    if (this.#hasPassedWithoutRoute && !this.#hasRoutedWrite) {
      const flags = repeatFlag('--declare', this.#settings.terms.scopes)
      this.#say(
        `no route covers any of the command's writes, so none was fenced. To fence them by name, start the proxy with ${flags}. That replaces its routes, including their settle and settleAfter.`,
      )
    }
    // A lease already proves that --url is the proxy.
    const hasSeenProxy =
      this.#settings.tokens === undefined || this.#hasRoutedWrite || this.#hasUnmatchedWrite
    if (isTerminal && this.#hasSuccessfulWrite && !hasSeenProxy) {
      this.#say(
        `the command's writes may not have been fenced: no response had a Fencing-Result header. ${CHECK_URL} On a route with mode: pass, this is expected.`,
      )
    }
  }

  sayOnce(topic: string, message: string): void {
    if (!this.#reported.has(topic)) this.#say(message)
    this.#reported.add(topic)
  }

  #noteForwarded(
    req: http.IncomingMessage,
    { statusCode: status = 0 }: http.IncomingMessage,
    result: string | undefined,
  ): void {
    const { method = '' } = req
    this.#apiStatuses.add(status)
    this.#hasSuccessfulWrite ||= status < 400 && !READS.has(method) && !isReadOnly(method)
    this.#hasPassedWithoutRoute ||= result === 'unmatched'
    if (result === 'unscoped') {
      const flags = repeatFlag('--scope', this.#settings.terms.scopes)
      this.sayOnce(
        'observed',
        `${describeRequest(req)} was forwarded, but enforcing would refuse it (Fencing-Result: unscoped). This run has ${flags}. "fencing-proxy check" lists the routes and the names that they allow.`,
      )
    }
    // Report the likeliest case at once, because a command may run for days.
    const sendsRandomHost = (this.#settings.listen ?? this.#settings.host) === undefined
    if (status === 400 && sendsRandomHost && this.#mayRejectHost)
      this.#adviseOnHost(`${describeRequest(req)} failed with 400`)
  }

  get #mayRejectHost(): boolean {
    return this.#apiStatuses.size > 0 && [...this.#apiStatuses].every(mayRejectHost)
  }

  /**
   * Advises an explicit address. `--host` without a value sends the proxy's address, which an API
   * that checks the port also rejects.
   */
  #adviseOnHost(evidence: string): void {
    const { host } = this.#settings
    const sent = host === undefined ? '' : ` This run has sent Host: ${host}.`
    this.sayOnce(
      'host',
      `${evidence}. If the API checks the Host header, set the proxy's upstream.host to the API's host and port, or pass them as --host ADDRESS.${sent}`,
    )
  }
}

function explainOvertaken(problem = ''): string {
  if (problem.includes(BELOW_FLOOR.title))
    return 'a prune has made the token stale; lock again for a new one'
  if (problem.includes(EARLIER_GENERATION.title))
    return 'the token is from an earlier generation; lock again for a new one'
  return 'the scope has a newer owner'
}
