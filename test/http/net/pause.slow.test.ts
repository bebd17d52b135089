import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import net, { type AddressInfo } from 'node:net'
import { text } from 'node:stream/consumers'
import { test } from 'node:test'

const PAUSE = new URL('../../../src/http/net/pause.js', import.meta.url).href

/** Tells each client whether it was accepted after the resume, which a line of input causes. */
const CHILD = `
import net from 'node:net'
import { setImmediate as nextTurn } from 'node:timers/promises'
import { pauseAccepting } from '${PAUSE}'
let state = 'paused'
const server = net.createServer((socket) => socket.end(state))
server.listen({ fd: 3 }, () => {
  const resume = pauseAccepting(server)
  process.stdin.once('data', async () => {
    await nextTurn()
    await nextTurn()
    state = 'resumed'
    resume()
  })
  console.log(state)
})`

test('a paused server leaves connections in the queue of its inherited socket', async (t) => {
  const server = net.createServer().listen(0, '127.0.0.1')
  await once(server, 'listening')
  const { port } = server.address() as AddressInfo
  const { fd } = Reflect.get(server, '_handle') as { fd: number }
  const child = spawn(process.execPath, ['--input-type=module', '-e', CHILD], {
    stdio: ['pipe', 'pipe', 'inherit', fd],
  })
  t.after(() => child.kill())
  server.close()
  await once(child.stdout ?? assert.fail(), 'data')
  const client = net.connect(port, '127.0.0.1')
  await once(client, 'connect')
  child.stdin?.write('\n')
  assert.equal(await text(client), 'resumed')
})
