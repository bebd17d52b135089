import assert from 'node:assert/strict'
import type { Socket } from 'node:net'
import { test } from 'node:test'
import { drop } from '../../../src/http/net/drop.ts'
import { ROUTE, startProxy, startRawBackend, write } from '../../support/harness.ts'
import { through } from './transports.ts'

/** No client ever gets an answer that is not for its own request, and no request is sent twice. */

const CLIENTS = 24
const WRITES = 20

for (const door of ['TCP', 'TLS'] as const) {
  test(`each client gets its own answer, whatever becomes of the connections (${door})`, async (t) => {
    const seen: string[] = []
    /** Connections that brought more than the answer. What comes next there could be for anybody. */
    const spoilt = new Set<Socket>()
    const { url } = await startRawBackend(t, (socket) => {
      let text = ''
      socket.on('data', (part: Buffer) => {
        assert.ok(!spoilt.has(socket), 'a connection that cannot be trusted was used again')
        text += part.toString()
        const [, body] = /\r\n\r\n(w[0-9-]+;)$/.exec(text) ?? []
        if (body === undefined) return
        text = ''
        seen.push(body)
        if (misbehave(socket, body, seen.length) === 'spoilt') spoilt.add(socket)
      })
    })
    const start = door === 'TLS' ? through(door) : startProxy
    const proxy = await start(t, url, {
      upstream: { maxConnections: 6, responseTimeoutMs: 300, keepAliveMs: 50 },
      fence: { settleMs: 0 },
      routes: [ROUTE],
    })
    const answered: string[] = []
    await Promise.all(
      Array.from({ length: CLIENTS }, async (_, client) => {
        for (let i = 0; i < WRITES; i++) {
          const body = `w${client}-${i};`
          const answer = await write(proxy.port, 1, { path: `/jobs/${client}/x`, body }).catch(
            () => undefined,
          )
          if (answer?.headers['fencing-result'] !== 'accepted') continue
          assert.equal(answer.body, body)
          answered.push(body)
        }
      }),
    )
    assert.equal(new Set(seen).size, seen.length, 'none was sent twice')
    assert.ok(answered.length > (CLIENTS * WRITES) / 3, `${answered.length} were answered`)
    assert.equal(await proxy.metric('fencing_in_flight'), 0)
  })
}

/** Answers a request in one of many ways, good and bad ones in turn. */
function misbehave(socket: Socket, body: string, turn: number): 'spoilt' | undefined {
  const answer = `HTTP/1.1 200 OK\r\nContent-Length: ${body.length}\r\n\r\n${body}`
  const forged = 'HTTP/1.1 200 OK\r\nContent-Length: 6\r\n\r\nforged'
  const half = answer.length - 3
  switch (turn % 16) {
    case 1:
      drop(socket)
      return undefined
    case 3:
      socket.write(answer + forged)
      return 'spoilt'
    case 4:
      socket.write(answer.slice(0, half))
      setImmediate(() => drop(socket))
      return undefined
    case 6:
      // Too late: by then the proxy has given up.
      setTimeout(() => socket.write(answer), 400)
      return 'spoilt'
    case 7:
      socket.write(answer.slice(0, half))
      setTimeout(() => socket.write(answer.slice(half)), 5)
      return undefined
    case 9:
      socket.end(answer)
      return undefined
    case 10:
      socket.write(`HTTP/1.1 102 Processing\r\n\r\n${answer}`)
      return undefined
    case 12:
      socket.write(answer)
      // It comes while the connection is idle, or has closed.
      setTimeout(() => socket.destroyed || socket.end(), 1)
      return undefined
    case 13:
      socket.write(`HTTP/1.1 200 OK\r\n\r\n${body}`)
      socket.end()
      return undefined
    default:
      socket.write(answer)
  }
  return undefined
}
