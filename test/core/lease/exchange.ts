import { EventEmitter } from 'node:events'
import type { IncomingHttpHeaders } from 'node:http'
import { Socket } from 'node:net'
import type { FastifyReply, FastifyRequest, RouteGenericInterface } from 'fastify'
import { ACQUIRE, LOOK_UP, RELEASE, RENEW } from '../../../src/core/lease/schemas.ts'

const METHODS = new Map<object, string>([
  [ACQUIRE, 'POST'],
  [RENEW, 'POST'],
  [RELEASE, 'DELETE'],
  [LOOK_UP, 'GET'],
])

export interface RequestParts {
  readonly body?: object
  readonly params?: object
  readonly query?: object
  readonly headers?: IncomingHttpHeaders
}

/** An object with only those members that the code under test uses. */
export function partial<T>(members: { [Key in keyof T]?: unknown }): T {
  return members as T
}

/** A lease request as its route gets it, and what it was sent. It needs no server. */
export class Exchange<Route extends RouteGenericInterface = RouteGenericInterface> {
  readonly socket = new Socket()
  readonly request: FastifyRequest<Route>
  readonly reply: FastifyReply
  readonly headers: Record<string, string> = {}
  status = 200
  /** Undefined until a response is sent. */
  body: unknown
  readonly #response = Object.assign(new EventEmitter(), { writableFinished: false })

  constructor(
    schema: object,
    { body = {}, params = {}, query = {}, headers = {} }: RequestParts = {},
  ) {
    this.request = partial<FastifyRequest<Route>>({
      id: 'r',
      method: METHODS.get(schema),
      url: '/_fencing/leases',
      routeOptions: { schema },
      raw: { socket: this.socket, headers },
      body,
      params,
      query,
      headers,
    })
    const chained = (_: unknown) => this.reply
    this.reply = partial<FastifyReply>({
      raw: this.#response,
      code: (status: number) => chained((this.status = status)),
      header: (name: string, value: string) => chained((this.headers[name.toLowerCase()] = value)),
      headers: (all: object) => chained(Object.assign(this.headers, all)),
      send: (sent: unknown = null) =>
        chained((this.body = Buffer.isBuffer(sent) ? JSON.parse(sent.toString()) : sent)),
      hijack: () => this.reply,
    })
  }

  /** The name of the problem, if the request was refused. */
  get problem(): string | undefined {
    return (this.body as { type?: string } | undefined)?.type?.split(':').at(-1)
  }

  /** The connection closes before the response has left. */
  disconnect(): void {
    this.socket.destroy()
    this.#response.emit('close')
  }

  /** The response has left. */
  finish(): void {
    this.#response.writableFinished = true
    this.#response.emit('close')
  }
}
