import http from 'node:http'
import { setTimeout as pause } from 'node:timers/promises'
import { until, type Lifetime } from '../../support/harness.ts'
import type { Api } from './api.ts'

/** A Service as its clients see it: each request goes to one of the endpoints that are ready. */
export interface Service {
  /** Each is `address:port`. They change as the API server's EndpointSlices do. */
  endpoints(): readonly string[]
  send(request: Request): Promise<Response>
}

export interface Request {
  readonly job: number
  readonly token: number
  /** Instead of any endpoint. */
  readonly to?: string | undefined
}

export interface Response {
  /** The status, or the code of the error, such as ECONNREFUSED. */
  readonly status: number | string
  /** What the fence decided. */
  readonly result: string | undefined
  readonly endpoint: string
}

/** Follows the Service as a kube-proxy does. Its clients have the address `from`. */
export function followService(
  t: Lifetime,
  api: Api,
  namespace: string,
  name: string,
  from: string,
): Service {
  let endpoints: readonly string[] = []
  let isOver = false
  let next = 0
  const follow = async () => {
    while (!isOver) {
      endpoints = await api.endpointsOf(namespace, name)
      await pause(250)
    }
  }
  const following = follow().catch(() => undefined)
  t.after(() => {
    isOver = true
    return following
  })
  return {
    endpoints: () => endpoints,
    async send({ job, token, to }) {
      if (to === undefined) await until(() => endpoints.length > 0, 'the Service has an endpoint', 60_000) // prettier-ignore
      const endpoint = to ?? endpoints[next++ % endpoints.length] ?? ''
      return write(endpoint, from, job, token)
    },
  }
}

/**
 * What is sent to a Pod that has just gone is lost without a word, until the neighbours forget its address. So clients
 * give up early if nobody accepts the connection, as most do.
 */
const CONNECT_WITHIN_MS = 5_000

function write(endpoint: string, from: string, job: number, token: number): Promise<Response> {
  const [host = '', port = ''] = endpoint.split(':')
  return new Promise((resolve) => {
    const request = http.request({
      ...{ host, port, localAddress: from, agent: false, timeout: 60_000 },
      ...{ method: 'PUT', path: `/jobs/${job}/state`, headers: { 'Fencing-Token': token } },
    })
    request.on('socket', (socket) => {
      const silence = setTimeout(() => {
        request.destroy(Object.assign(new Error('nobody accepts'), { code: 'ETIMEDOUT' }))
      }, CONNECT_WITHIN_MS)
      socket.once('connect', () => clearTimeout(silence))
      socket.once('close', () => clearTimeout(silence))
    })
    request.on('response', (response) => {
      response.resume()
      const result = response.headers['fencing-result']
      const reply = { status: response.statusCode ?? 0, result: result?.toString(), endpoint }
      response.on('end', () => resolve(reply)).on('error', ({ message }) => resolve({ ...reply, status: message })) // prettier-ignore
    })
    request.on('timeout', () => request.destroy(new Error('no response within a minute')))
    request.on('error', (error: NodeJS.ErrnoException) =>
      resolve({ status: error.code ?? error.message, result: undefined, endpoint }),
    )
    request.end(String(token))
  })
}
