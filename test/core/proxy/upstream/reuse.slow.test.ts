import assert from 'node:assert/strict'
import type { OutgoingHttpHeaders } from 'node:http'
import { test } from 'node:test'
import { asInFlood } from '../../../support/flood.ts'
import { startProxy } from '../../../support/proxy.ts'
import { request, type Ask } from '../../../support/request.ts'
import { startUpstream } from '../../../support/upstream.ts'

const BODY = { body: 'body', headers: { 'Content-Length': 4 } }
const CHUNKED = { body: 'body', headers: { 'Transfer-Encoding': 'chunked' } }

const CASES: [isReused: boolean, ask: Ask, status: number, headers?: OutgoingHttpHeaders][] = [
  [true, { method: 'PUT', ...BODY }, 299],
  [true, { method: 'POST', ...CHUNKED }, 200],
  [true, { method: 'PUT', body: '' }, 404],
  [true, {}, 401, { 'WWW-Authenticate': 'Basic realm="NTLM"' }],
  [false, { method: 'PUT', ...BODY }, 300],
  [false, { method: 'PUT', ...BODY }, 401],
  [false, { method: 'POST', ...CHUNKED }, 500],
  [false, { method: 'GET', ...BODY }, 200],
  [false, { method: 'DELETE', ...BODY }, 204],
  [false, {}, 401, { 'WWW-Authenticate': 'Basic realm="a", negotiate' }],
  [false, {}, 401, { 'WWW-Authenticate': ['Basic', 'NTLM abc'] }],
  [false, {}, 200, { 'Persistent-Auth': 'true' }],
]

test('a connection that may hold an unread body or an identity is not used again', async (t) => {
  asInFlood(t)
  const api = await startUpstream(t, ({ url, res }) => {
    const [, , status = 500, headers] = CASES[Number(url.split('/')[2])] ?? []
    res.writeHead(status, headers).end()
  })
  api.server.keepAliveTimeout = 0
  const proxy = await startProxy(t, api.url, { upstream: { keepAliveMs: 60_000 } })
  for (const [i, [isReused, ask, status]] of CASES.entries()) {
    const socketUsed = async () => {
      const path = `/jobs/${i}`
      const headers = { 'Fencing-Token-Scope': path, ...ask.headers }
      const response = await request(proxy.port, { path, token: 41, ...ask, headers })
      assert.equal(response.status, status)
      return api.seen.at(-1)?.req.socket
    }
    assert.equal((await socketUsed()) === (await socketUsed()), isReused, JSON.stringify(CASES[i]))
  }
})
