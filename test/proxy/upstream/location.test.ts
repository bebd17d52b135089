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

test('without upstream.host, the API is mapped by its address, or by the host of the client with its port', async (t) => {
  const { mapped } = await start(t, undefined)
  for (const host of ['127.0.0.1', 'localhost', '[::1]', 'front', 'FRONT'])
    assert.equal(await mapped(`http://${host}:PORT/a`), 'http://front:8080/a')
  for (const Host of ['front', '[fd00::1]', '[fd00::1]:8080']) {
    const url = `http://${Host.replace(':8080', '')}:PORT/a`
    assert.equal(await mapped(url, 'location', { headers: { Host } }), `http://${Host}/a`)
  }
  for (const url of ['http://front/a', 'http://front:1/a', 'https://front:8080/a', '/a'])
    assert.equal(await mapped(url), url)
  assert.match(String(await mapped('http://other:PORT/a')), /^http:\/\/other:/)
})

test('only the redirect of a read to its own URL is kept, and that is logged once', async (t) => {
  const api = await startUpstream(t, ({ req, res, url }, { port }) => {
    const location = `http://127.0.0.1:${port}${decodeURI(url)}#top`
    res.writeHead(Number(req.headers['status'] ?? 308), { location, 'content-location': location })
    res.end()
  })
  const { port, events } = await startProxy(t, api.url)
  const logged = () =>
    events('config_warning')
      .map(({ msg }) => String(msg))
      .filter((msg) => msg.includes('redirect'))
  const own = (path: string) => `http://127.0.0.1:${port}${path}#top`
  for (const ask of [
    { method: 'PUT', token: 1 },
    { headers: { Status: '200' } },
    { token: 1, headers: { 'X-HTTP-Method-Override': 'PUT' } },
  ]) {
    const { headers } = await request(port, { path: '/jobs/17', ...ask })
    assert.equal(headers.location, own('/jobs/17'))
  }
  assert.deepEqual(logged(), [])

  for (const path of ['/jobs/17?secret', '/jobs/a%20b']) {
    const { headers } = await request(port, { path })
    assert.equal(headers.location, `${api.url}${decodeURI(path)}#top`)
    assert.equal(headers['content-location'], own(decodeURI(path)))
  }
  assert.match(logged().join('\n'), /^the API redirects a read .* Set upstream\.host.*$/)
  assert.doesNotMatch(logged().join(), /secret/)
})

test('an interim response is mapped', async (t) => {
  const api = await startUpstream(t, ({ res }, { port }) => {
    res.socket?.write(`HTTP/1.1 104 Resumable\r\nLocation: http://front:${port}/a\r\n\r\n`)
    res.end()
  })
  const client = await connect(t, (await startProxy(t, api.url)).port)
  client.send('GET / HTTP/1.1\r\nHost: front\r\nConnection: close\r\n\r\n')
  await until(() => client.ended)
  assert.match(client.received, /\r\nLocation: http:\/\/front\/a\r\n/)
})
