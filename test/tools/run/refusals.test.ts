import assert from 'node:assert/strict'
import { once } from 'node:events'
import http from 'node:http'
import type { AddressInfo } from 'node:net'
import { test } from 'node:test'
import { adviseOn } from '../../../src/tools/run/refusals.ts'
import { WaitNotices } from '../../../src/tools/run/waits.ts'

/** The advice for a real response that refuses `method` in the scope `/`. */
async function advise(
  method: string,
  result: string,
  detail = 'Refused.',
  owned = '/files/a',
): Promise<string> {
  const headers = { 'Fencing-Result': result, 'Fencing-Scope': '/' }
  const server = http.createServer((_, res) => res.writeHead(403, headers).end())
  await once(server.listen(0, '127.0.0.1'), 'listening')
  try {
    const { port } = server.address() as AddressInfo
    const request = http.request({ host: '127.0.0.1', port, method, agent: false }).end()
    const [response] = (await once(request, 'response')) as [http.IncomingMessage]
    return adviseOn(response.resume(), { detail }, [owned])
  } finally {
    await once(server.close(), 'close')
  }
}

test('a write outside the owned scopes needs another scope', async () => {
  assert.equal(
    await advise('PUT', 'unissued'),
    'It writes to /, but this run owns only /files/a. Add --scope /.',
  )
})

for (const result of ['unissued', 'unscoped', 'unmatched']) {
  test(`a method that only reads needs a route that passes, and no scope: ${result}`, async () => {
    assert.equal(
      await advise('PROPFIND', result),
      "The proxy treats PROPFIND as a write. If it only reads in your API, add a route with methods: [PROPFIND] and mode: pass before the proxy's other routes.",
    )
  })
}

test('other refusals of a method that only reads keep their explanation', async () => {
  assert.equal(await advise('PROPFIND', 'ambiguous'), 'Refused.')
  assert.equal(await advise('PROPFIND', 'unissued', 'Wrong seal.', '/'), 'Wrong seal.')
})

test('the advice for a missing token does not recommend run', async () => {
  assert.equal(
    await advise('PUT', 'missing', 'A token is needed. Use `fencing-proxy run`.'),
    "The proxy expects the token in another header. Set --token-header to the proxy's token.header.",
  )
})

test('a wait is explained again only for another scope, reason or end', () => {
  const said: string[] = []
  const notices = new WaitNotices((message) => said.push(message))
  notices.add('/a', 'Within 70 s.', 70_000)
  notices.add('/a', 'Within 70 s.', 76_000)
  notices.add('/a', '30 s to go.', 39_000)
  notices.add('/a', '27 s to go.', 39_900)
  notices.add('/b', '27 s to go.', 39_900)
  notices.add('/b', 'No response.')
  notices.add('/b', 'No response.')
  assert.deepEqual(said, [
    'waiting for /a. Within 70 s.',
    'waiting for /a. 30 s to go.',
    'waiting for /b. 27 s to go.',
    'waiting for /b. No response.',
  ])
})
