/** Watches the responses to the command's requests, and tells the user what they mean. */
import type http from 'node:http'
import { isReadOnly } from '../../model/methods.ts'
import { parseJson } from '../../client/body.ts'
import { isOvertaken } from '../../client/headers.ts'
import { isFromProxy, problemOf } from '../../client/refusal.ts'
import { mayRejectHost } from '../../http/headers.ts'
import { EXIT, RunError } from './exit.ts'
import {
  addNestingAdvice,
  adviseOn,
  describeFailure,
  describeRequest,
  explainOvertaken,
  readBody,
} from './refusals.ts'
import { repeatFlag, type RunSettings } from './settings.ts'

export class Outcomes {
  readonly #settings: RunSettings
  readonly #say: (message: string) => void
  readonly #hasNestedUrl: boolean
  readonly #reported = new Set<string>()
  readonly #apiStatuses = new Set<number>()
  #hasRoutedWrite = false
  #hasPassedWithoutRoute = false

  constructor(settings: RunSettings, say: (message: string) => void, hasNestedUrl: boolean) {
    this.#settings = settings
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
    const body = status < 400 ? undefined : readBody(req.method, response)
    if (body === undefined || !(await isFromProxy({ header, text: () => body }))) {
      this.#noteForwarded(req, response, result)
      return undefined
    }
    const failure = describeFailure(describeRequest(req), response)
    if (isOvertaken(result, status)) {
      const why = explainOvertaken(result === 'stale' ? await body : undefined)
      return new RunError(EXIT.lost, `${failure}: ${why}`)
    }
    if (result === undefined) return undefined
    const advice = adviseOn(
      response,
      problemOf(parseJson((await body) ?? '')),
      this.#settings.terms.scopes,
    )
    const full = this.#hasNestedUrl ? addNestingAdvice(response, advice) : advice
    this.sayOnce(`${result} ${isReadOnly(req.method ?? '')}`, `${failure}. ${full}`.trim())
    return undefined
  }

  /**
   * Prints the advice that depends on all responses together. Call this when the command has
   * exited.
   */
  conclude(): void {
    // A script may ignore the errors, and succeed.
    if (this.#mayRejectHost) {
      const statuses = [...this.#apiStatuses].sort().join(' or ')
      this.#adviseOnHost(`the API has responded only with ${statuses}`)
    }
    if (this.#hasPassedWithoutRoute && !this.#hasRoutedWrite) {
      const flags = repeatFlag('--declare', this.#settings.terms.scopes)
      this.#say(
        `no route covers any of the command's writes, so none was fenced. To fence them by name, start the proxy with ${flags}. If its routes are in a file, add a route with declare there instead.`,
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
    this.#apiStatuses.add(status)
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
