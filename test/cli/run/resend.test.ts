/** Which responses make `run` send a request again. `forwarder.test.ts` has real connections. */
import assert from 'node:assert/strict'
import http from 'node:http'
import net from 'node:net'
import { test } from 'node:test'
import { MAX_KEPT_BYTES, Resend, RESEND_WITHIN_MS } from '../../../src/cli/commands/run/resend.ts'

const STOPPING = { connection: 'close', 'fencing-result': 'unavailable' }
const PROBLEM = { connection: 'close', 'content-type': 'application/problem+json' }

const message = (fields: Partial<http.IncomingMessage>) =>
  Object.assign(new http.IncomingMessage(new net.Socket()), fields)

const REFUSAL = message({ statusCode: 503, headers: STOPPING })

function resendOf(method: string, ...chunks: Buffer[]): Resend {
  const req = message({ method })
  const resend = new Resend(req)
  for (const chunk of chunks) req.emit('data', chunk)
  return resend
}

test('only the refusal of a proxy that is stopping makes a request go again', () => {
  const METHODS = ['GET', 'HEAD', 'PUT', 'POST', 'PATCH', 'DELETE']
  const cases: [status: number, headers: http.IncomingHttpHeaders, sentAgain: string[]][] = [
    [503, STOPPING, METHODS],
    [503, PROBLEM, ['GET', 'HEAD']],
    [502, STOPPING, []],
    [503, { connection: 'close' }, []],
    [503, { ...STOPPING, connection: 'keep-alive' }, []],
    [503, { ...STOPPING, 'fencing-scope': '/jobs/17' }, []],
    [503, { ...PROBLEM, 'fencing-result': 'unmatched' }, []],
  ]
  for (const [statusCode, headers, expected] of cases) {
    const response = message({ statusCode, headers })
    const sentAgain = METHODS.filter((method) => resendOf(method).follows(response))
    assert.deepEqual(sentAgain, expected, JSON.stringify([statusCode, headers]))
  }
})

test('a request goes again only for a limited time after its first refusal', (t) => {
  let now = 0
  t.mock.method(performance, 'now', () => now)
  const resend = resendOf('PUT')
  const followsAfter = (ms: number) => {
    now += ms
    return resend.follows(REFUSAL)
  }
  assert.deepEqual([RESEND_WITHIN_MS, RESEND_WITHIN_MS, 1].map(followsAfter), [true, true, false])
})

test('a body goes again whole, or not at all', (t) => {
  const half = Buffer.alloc(MAX_KEPT_BYTES / 2)
  for (const [chunks, expected] of [
    [[half, half], { follows: true, writes: 2, destroyed: false }],
    [[half, half, Buffer.alloc(1)], { follows: false, writes: 0, destroyed: true }],
  ] as const) {
    const resend = resendOf('PUT', ...chunks)
    const outgoing = http.request({ method: 'PUT', createConnection: () => new net.Socket() })
    t.after(() => outgoing.destroy())
    const { mock } = t.mock.method(outgoing, 'write', () => true)
    resend.writeTo(outgoing.on('error', () => undefined))
    const { destroyed } = outgoing
    assert.deepEqual(
      { follows: resend.follows(REFUSAL), writes: mock.callCount(), destroyed },
      expected,
    )
  }
})
