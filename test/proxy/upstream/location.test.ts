import assert from 'node:assert/strict'
import { test, type TestContext } from 'node:test'
import {
  connect,
  request,
  startProxy,
  startUpstream,
  until,
  write,
  type Ask,
} from '../../support/harness.ts'

/** The API responds with the headers in the query of a request, where PORT stands for its own port. */
async function start(t: TestContext, host: string | undefined) {
  const api = await startUpstream(t, ({ res, url }, { port }) => {
    const query = new URLSearchParams(url.split('?')[1]?.replace('PORT', String(port)))
    res.writeHead(302, [...query].flat()).end()
  })
  const { port } = await startProxy(t, api.url, { upstream: { host } })
  const mapped = async (value: string, name = 'location', { headers, ...ask }: Ask = {}) => {
    const path = `/jobs/17?${name}=${encodeURIComponent(value)}`
    const response = await request(port, {
      path,
      headers: { Host: 'front:8080', ...headers },
      ...ask,
    })
    return response.headers[name]
  }
  return { port, mapped }
}

test('with upstream.host, a worker that follows a Location is still fenced', async (t) => {
  const { port } = await start(t, 'api.example')
  const path = '/jobs/17?Location=http://api.example/jobs/17/upload'
  const { location = '' } = (await write(port, 41, { path })).headers
  assert.equal(location, `http://127.0.0.1:${port}/jobs/17/upload`)
  await write(port, 42)
  const late = await fetch(location, { method: 'PUT', headers: { 'Fencing-Token': '41' } })
  assert.equal(late.status, 409)
})

test('every spelling of the API is mapped, and the rest of the URL is kept', async (t) => {
  const { mapped } = await start(t, 'api.example')
  for (const origin of [
    'http://api.example',
    'HTTP://API.Example',
    'http://api.example:80',
    '//api.example',
    'https://api.example',
    'https://api.example:443',
    'http://api.example:PORT',
    'http://127.0.0.1:PORT',
    'http://user@api.example',
  ]) {
    for (const rest of ['', '?a', '//a/../%2f\xe9?b=http://api.example/#c'])
      assert.equal(await mapped(origin + rest), `http://front:8080${rest}`, origin)
  }
})

test('other URLs are kept', async (t) => {
  const { mapped } = await start(t, 'api.example:81')
  assert.equal(await mapped('http://api.example:81/a'), 'http://front:8080/a')
  for (const url of [
    '/a',
    'a',
    '',
    'http://api.example/',
    'http://api.example:810/',
    'http://127.0.0.1:1/',
    'http://api.example.org:81/',
    'http://api.example:81@other/',
    'ftp://api.example:81/',
    'http://other/?next=http://api.example:81/',
    'http://[/',
  ]) {
    assert.equal(await mapped(url), url)
  }
})

test('a redirect to https at the host of the client is kept', async (t) => {
  const { mapped } = await start(t, 'api.example')
  const headers = { Host: 'api.example' }
  assert.equal(
    await mapped('https://api.example/', 'location', { headers }),
    'https://api.example/',
  )
})

test('Content-Location, Refresh and the response to a WebSocket handshake are mapped', async (t) => {
  const { mapped } = await start(t, 'api')
  assert.equal(await mapped('http://api/a', 'content-location'), 'http://front:8080/a')
  for (const refresh of ['0; url=ORIGIN/a', "5;URL='ORIGIN'", '1.5, ORIGIN/a']) {
    const value = await mapped(refresh.replace('ORIGIN', 'http://api'), 'refresh')
    assert.equal(value, refresh.replace('ORIGIN', 'http://front:8080'))
  }
  const handshake = { token: 1, headers: { Connection: 'Upgrade', Upgrade: 'websocket' } }
  assert.equal(await mapped('http://api/a', 'location', handshake), 'http://front:8080/a')
})

test('behind a TLS terminator, the scheme is https', async (t) => {
  const { mapped } = await start(t, 'api')
  for (const [headers, scheme] of [
    [{ 'X-Forwarded-Proto': 'HTTPS, http' }, 'https'],
    [{ Forwarded: 'proto=https' }, 'https'],
    [{ 'X-Forwarded-Ssl': 'on' }, 'https'],
    [{ 'X-Forwarded-Ssl': 'off' }, 'http'],
    [{ 'X-Forwarded-Proto': 'javascript' }, 'http'],
  ] as const) {
    assert.equal(await mapped('http://api/a', 'location', { headers }), `${scheme}://front:8080/a`)
  }
})

test('a client that names no host gets a path', async (t) => {
  const client = await connect(t, (await start(t, 'api')).port)
  client.send('GET /?Location=http://api/a HTTP/1.0\r\n\r\n')
  await until(() => client.ended)
  assert.match(client.received, /\r\nLocation: \/a\r\n/)
})

test('without upstream.host, nothing is mapped', async (t) => {
  const { mapped } = await start(t, undefined)
  assert.match(String(await mapped('http://127.0.0.1:PORT/a')), /^http:\/\/127\.0\.0\.1:\d+\/a$/)
})
