import assert from 'node:assert/strict'
import { readFile, writeFile } from 'node:fs/promises'
import https from 'node:https'
import path from 'node:path'
import { test, type TestContext } from 'node:test'
import { selfSigned } from '../../../support/certificate.ts'
import { temporaryFolder } from '../../../support/folder.ts'
import { listenOn } from '../../../support/listen.ts'
import { request, write } from '../../../support/request.ts'
import { startProgram } from '../../../support/program.ts'

/** Upstreams with TLS: the name in their certificate, and the number of handshakes. */

async function startSecureUpstream(t: TestContext, ...names: string[]) {
  const { file, cert, key } = await selfSigned(await temporaryFolder(t), ...names)
  const upstream = {
    port: 0,
    handshakes: 0,
    hosts: [] as string[],
    env: { NODE_EXTRA_CA_CERTS: file },
  }
  const server = https.createServer({ cert, key }, (req, res) => {
    upstream.hosts.push(req.headers.host ?? '')
    req.resume().on('end', () => res.end('done'))
  })
  server.on('secureConnection', () => upstream.handshakes++)
  upstream.port = await listenOn(server)
  t.after(() => {
    server.closeAllConnections()
    server.close()
  })
  return upstream
}

for (const [host, name] of [
  ['localhost', 'DNS:localhost'],
  ['127.0.0.1', 'IP:127.0.0.1'],
] as const) {
  test(`the certificate of https://${host} has to name the upstream, whatever Host a client sends`, async (t) => {
    const { port, env, ...upstream } = await startSecureUpstream(t, name)
    const program = await startProgram(t, `https://${host}:${port}`, { env })
    const hosts = ['jobs-api.internal', 'jobs-api', '10.1.2.3:8080', 'jobs-api.internal']
    for (const Host of hosts) {
      const { status, body } = await write(program.port, 41, { headers: { Host } })
      assert.deepEqual([status, body], [200, 'done'])
    }
    assert.deepEqual(upstream.hosts, hosts)
  })
}

test('reads under several names share connections over TLS', async (t) => {
  const upstream = await startSecureUpstream(t, 'DNS:localhost')
  const settings = { upstream: { url: `https://localhost:${upstream.port}`, keepAlive: '10s' } }
  const program = await startProgram(t, '', { env: upstream.env, settings })
  for (let i = 0; i < 20; i++) {
    const headers = { Host: i % 2 === 0 ? 'jobs-api' : 'jobs-api.internal' }
    assert.equal((await request(program.port, { headers })).status, 200)
  }
  assert.equal(upstream.handshakes, 1)
})

test('a certificate for another name: 502 unreachable, nothing was sent, nothing settles', async (t) => {
  const upstream = await startSecureUpstream(t, 'DNS:elsewhere')
  const program = await startProgram(t, `https://localhost:${upstream.port}`, { env: upstream.env })
  const response = await write(program.port, 41)
  assert.equal(response.status, 502)
  assert.equal(response.headers['fencing-result'], 'unreachable')
  assert.equal((await write(program.port, 42)).headers['fencing-result'], 'unreachable')
  assert.deepEqual(upstream.hosts, [])
})

test('connections that failed because of a certificate can be used once the upstream has the right one', async (t) => {
  const folder = await temporaryFolder(t)
  const wrong = await selfSigned(await temporaryFolder(t), 'DNS:elsewhere')
  const right = await selfSigned(await temporaryFolder(t), 'DNS:localhost')
  const trusted = path.join(folder, 'both.crt')
  await writeFile(
    trusted,
    (await readFile(wrong.file, 'utf8')) + (await readFile(right.file, 'utf8')),
  )
  const server = https.createServer(wrong, (_req, res) => res.end('done'))
  const port = await listenOn(server)
  t.after(() => {
    server.closeAllConnections()
    server.close()
  })
  const upstream = { url: `https://localhost:${port}`, maxConnections: 2, responseTimeout: '2s' }
  const env = { NODE_EXTRA_CA_CERTS: trusted }
  const program = await startProgram(t, '', { env, settings: { upstream } })
  for (let i = 0; i < 3; i++) {
    assert.equal((await write(program.port, 41)).headers['fencing-result'], 'unreachable')
  }
  server.setSecureContext(right)
  assert.equal((await write(program.port, 41)).status, 200)
})
