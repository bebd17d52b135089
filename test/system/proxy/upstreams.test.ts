import assert from 'node:assert/strict'
import { execFile, spawn } from 'node:child_process'
import { once } from 'node:events'
import { existsSync } from 'node:fs'
import { writeFile } from 'node:fs/promises'
import type { Socket } from 'node:net'
import path from 'node:path'
import { test, type TestContext } from 'node:test'
import { setTimeout as delay } from 'node:timers/promises'
import { promisify } from 'node:util'
import { keepingAgent } from '../../support/flood.ts'
import { temporaryFolder } from '../../support/folder.ts'
import { until } from '../../support/poll.ts'
import { startProxy } from '../../support/proxy.ts'
import { request, write } from '../../support/request.ts'
import { startUpstream } from '../../support/upstream.ts'
import { lacking } from '../../support/needs.ts'

/** Uploads and connection reuse, with servers and clients that others have written. */

const needs = (program: string) => ({ skip: lacking([`/usr/bin/${program}`], program) })

/** Runs a server, and returns the URL that it prints to stderr. */
async function startServer(t: TestContext, program: string, ...args: string[]): Promise<string> {
  const env = { HOME: await temporaryFolder(t) }
  const child = spawn(`/usr/bin/${program}`, args, { env, stdio: ['ignore', 'ignore', 'pipe'] })
  const closed = once(child, 'close')
  t.after(async () => {
    // gunicorn has to end its worker.
    child.kill('SIGTERM')
    await closed
  })
  let output = ''
  child.stderr.on('data', (chunk: Buffer) => (output += chunk.toString()))
  const url = () => /http:\/\/127\.0\.0\.1:\d+(?=\/)/.exec(output)?.[0] ?? ''
  await until(() => url() !== '', `${program} listens`, 30_000)
  return url()
}

async function curl(port: number, ...args: string[]): Promise<string> {
  const put = ['-sS', '-X', 'PUT', '-H', 'Fencing-Token: 41', `http://127.0.0.1:${port}/jobs/17`]
  return (await promisify(execFile)('/usr/bin/curl', [...put, ...args], { env: {} })).stdout
}

const NEVER_READS_BODIES = `
import sys
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

class Api(BaseHTTPRequestHandler):
    protocol_version = 'HTTP/1.1'
    def do_PUT(self):
        self.send_response(int(self.path.split('/')[-1]))
        self.send_header('Content-Length', '0')
        self.end_headers()
    do_GET = do_DELETE = do_PUT

server = ThreadingHTTPServer(('127.0.0.1', 0), Api)
print(f'http://127.0.0.1:{server.server_port}/', file=sys.stderr, flush=True)
server.serve_forever()
`

test(
  'a body that http.server leaves unread does not reach the next client',
  needs('python3'),
  async (t) => {
    const { port } = await startProxy(t, await startServer(t, 'python3', '-c', NEVER_READS_BODIES))
    const send = (method: string, path: string, body = '') => {
      const headers = { 'Fencing-Token-Scope': path, 'Content-Length': body.length }
      return request(port, { method, path, token: 41, headers, body })
    }
    for (const [method, status] of [
      ['PUT', 404],
      ['PUT', 307],
      ['GET', 200],
      ['DELETE', 200],
    ] as const) {
      assert.equal((await send(method, `/jobs/${status}`, 'secret')).status, status)
      const next = await send(method, '/jobs/200')
      assert.deepEqual([next.status, next.body], [200, ''])
    }
  },
)

/** Each prints its URL, refuses every upload with the status in its path, and closes. */
const REFUSING = {
  'http.server': `
import sys
from http.server import BaseHTTPRequestHandler, HTTPServer

class Api(BaseHTTPRequestHandler):
    def do_PUT(self):
        self.send_response(int(self.path[-3:]))
        self.send_header('WWW-Authenticate', 'Basic')
        self.end_headers()
        self.wfile.write(b'no')

server = HTTPServer(('127.0.0.1', 0), Api)
print(f'http://127.0.0.1:{server.server_port}/', file=sys.stderr, flush=True)
server.serve_forever()
`,
  gunicorn: `
import sys
from gunicorn.app.base import BaseApplication

def api(environ, respond):
    respond(environ['PATH_INFO'][-3:] + ' No', [('WWW-Authenticate', 'Basic')])
    return [b'no']

class Server(BaseApplication):
    def load_config(self):
        self.cfg.set('bind', '127.0.0.1:0')
        self.cfg.set('when_ready', lambda server: print(f'{server.LISTENERS[0]}/', file=sys.stderr, flush=True))
    def load(self):
        return api

Server().run()
`,
}

for (const [name, script] of Object.entries(REFUSING)) {
  test(`every client gets the refusal of its upload by ${name}`, needs('gunicorn'), async (t) => {
    const url = await startServer(t, 'python3', '-c', script)
    const proxy = await startProxy(t, url, { fence: { settleMs: 3_600_000 } })
    const file = path.join(await temporaryFolder(t), 'upload')
    await writeFile(file, Buffer.alloc(4_000_000))
    for (const status of [401, 413]) {
      for (let i = 0; i < 15; i++) {
        const target = ['--request-target', `/jobs/${status}`]
        assert.equal(
          await curl(proxy.port, ...target, '-T', file, '-w', ' %{http_code}'),
          `no ${status}`,
        )
      }
      assert.equal(await proxy.metric('fencing_settling_scopes'), status === 401 ? 0 : 1)
    }
  })
}

/** Responds with the ids of the master and the worker. Like most applications, it takes a moment to exit. */
const RELOADING = `
import os, sys, time
from gunicorn.app.base import BaseApplication

def api(environ, respond):
    environ['wsgi.input'].read()
    respond('200 OK', [])
    return [f'{os.getppid()} {os.getpid()}'.encode()]

class Server(BaseApplication):
    def load_config(self):
        self.cfg.set('bind', '127.0.0.1:0')
        self.cfg.set('threads', 4)
        self.cfg.set('worker_exit', lambda server, worker: time.sleep(0.3))
        self.cfg.set('when_ready', lambda server: print(f'{server.LISTENERS[0]}/', file=sys.stderr, flush=True))
    def load(self):
        return api

Server().run()
`

test('a graceful reload of gunicorn fails no write', needs('gunicorn'), async (t) => {
  const proxy = await startProxy(t, await startServer(t, 'python3', '-c', RELOADING))
  const agent = keepingAgent(t)
  const writeAtOrdinaryRate = async (body: string) => {
    await delay(110)
    // An old worker responds on the connection that wakes it, and gives up all others.
    assert.equal((await request(proxy.port, {})).status, 200)
    const response = await write(proxy.port, 41, { agent, body })
    assert.equal(response.status, 200, response.body)
    return response.body.split(' ').map(Number)
  }
  for (const body of ['short', 'long'.repeat(10_000), 'short']) {
    const [master = NaN, worker] = await writeAtOrdinaryRate(body)
    process.kill(master, 'SIGHUP')
    await until(async () => {
      await writeAtOrdinaryRate(body)
      return !existsSync(`/proc/${worker}`)
    })
  }
  assert.equal(await proxy.metric('fencing_settling_scopes'), 0)
})

test('curl --http2 sends its body', needs('curl'), async (t) => {
  const api = await startUpstream(t, ({ res, body }) => void res.end(body))
  const { port } = await startProxy(t, api.url)
  assert.equal(await curl(port, '--http2', '-d', 'hello'), 'hello')
})

test('curl --ntlm logs in, and the next client stays anonymous', needs('curl'), async (t) => {
  // The shortest message of type 2. Byte 8 of each message is its type.
  const challenge = Buffer.alloc(32)
  challenge.write('NTLMSSP\0\x02')
  const states = new WeakMap<Socket, 'challenged' | 'authenticated'>()
  const api = await startUpstream(t, ({ req: { socket }, res, headers, body }) => {
    const type = Buffer.from(headers.authorization?.slice(5) ?? '', 'base64')[8]
    if (type === 1) states.set(socket, 'challenged')
    else if (type === 3 && states.has(socket)) states.set(socket, 'authenticated')
    const offer = type === 1 ? `NTLM ${challenge.toString('base64')}` : 'NTLM'
    if (states.get(socket) === 'authenticated') res.end(body)
    else res.writeHead(401, { 'WWW-Authenticate': offer }).end()
  })
  const { port } = await startProxy(t, api.url)
  for (const mode of [['--ntlm'], ['--anyauth'], ['--ntlm', '--http2']]) {
    assert.equal(await curl(port, ...mode, '-u', 'user:password', '-d', 'hello'), 'hello')
    assert.equal((await write(port, 41)).status, 401)
  }
})

test('after curl --anyauth -T, the next owner does not wait', needs('curl'), async (t) => {
  const api = await startUpstream(
    t,
    ({ res, body }) => {
      if (!res.headersSent) res.end(String(body.length))
    },
    {
      onHead({ req, res, headers }) {
        if (headers.authorization !== undefined) return
        req.pause()
        res.writeHead(401, { 'WWW-Authenticate': 'Basic realm="jobs"' }).end()
      },
    },
  )
  const { port } = await startProxy(t, api.url, {
    fence: { settleMs: 3_600_000, takeoverTimeoutMs: 50 },
  })
  const file = path.join(await temporaryFolder(t), 'upload')
  await writeFile(file, Buffer.alloc(20_000_000))
  assert.equal(await curl(port, '--anyauth', '-u', 'user:password', '-T', file), '20000000')
  assert.equal((await write(port, 42, { headers: { Authorization: 'Basic eDp5' } })).status, 200)
})
