import assert from 'node:assert/strict'
import { fork } from 'node:child_process'
import { once } from 'node:events'
import { describe, test, type TestContext } from 'node:test'
import type { Running } from '../../src/server/serve.ts'
import { endings, framing, trailers, type Start } from '../proxy/upstream/exchange-cases.ts'
import { portOf, startProxy, temporaryFolder, until } from '../support/harness.ts'
import { createKnownBad } from './known-bad.ts'

/**
 * Runs cases with http-proxy in place of the forwarder. They pass with the real forwarder and have
 * to fail here. That proves that the hazards are real, and that the tests would notice them.
 */

const knownBad: Start = (t, url, overrides) =>
  startProxy(t, url, { ...overrides, shutdownTimeoutMs: 100 }, { forwarder: createKnownBad })

/** How long to wait for an event that http-proxy never produces. A busy machine gives the same result. */
const MISSING_EVENT_MS = 2_000

/** The barrier never opens, so a newer owner waits until it times out. */
const KEPT_OUT = /503 !== 200/

/** The cases that fail, each with its assertion. Any other failure would be an accident. */
const CAUGHT: Record<string, RegExp> = {
  'a chunked DELETE whose chunk holds a request arrives as one request (CVE-2026-29057, node-http-proxy #1721)':
    /PUT \/jobs\/17\/smuggled/,
  'a chunked OPTIONS whose chunk holds a request arrives as one request (CVE-2026-29057, node-http-proxy #1721)':
    /PUT \/jobs\/17\/smuggled/,
  'a target is forwarded as it came, byte for byte': /'\/a\/b'/,

  'a client that disconnects in mid-response changes nothing: the rest is read and dropped':
    KEPT_OUT,
  'a client that does not read its response cannot hold the scope': KEPT_OUT,
  'a response that drips has responseTimeout in all once a newer owner waits': KEPT_OUT,

  // http-proxy does not notice that the client disconnected. Once a connection is free, it sends the write.
  'a client that disconnects while its write is queued for a connection: never sent':
    /not within|'7'/,
  'a newer owner overtakes a write of which nothing was sent: 409 superseded, nothing settles':
    /200 !== 409/,

  // http-proxy has no event that reports the end of these.
  'a truncated response (a Content-Length that is not reached) never looks complete to an HTTP/1.1 client':
    /not within .* client\.closed/,
  'a truncated response (chunks without their end) never looks complete to an HTTP/1.1 client':
    /not within .* client\.closed/,
  'an upstream that responds with a 101 that nobody asked for: one well-formed 502': /not within/,

  // For http-proxy the response ends the exchange, although the body still flows to the upstream.
  'a response before the body was read is delivered, both connections close, the write settles':
    /Connection: close/,
}

// They run one at a time. They share an event loop, so the work of one would use up the timeouts of another.
describe('with http-proxy as the forwarder this fails:', () => {
  for (const [name, failure] of Object.entries(CAUGHT)) {
    test(name, async (t) => {
      const check = endings[name] ?? framing[name]
      assert.ok(check, 'there is such a case')
      await assert.rejects(check(t, knownBad, MISSING_EVENT_MS), {
        name: 'AssertionError',
        message: failure,
      })
    })
  }

  test('the process survives a Trailer header (node-http-proxy #1647)', async (t) => {
    let died = ''
    const start = async (t: TestContext, url: string) => {
      const child = fork(
        new URL('./known-bad-child.js', import.meta.url),
        [url, await temporaryFolder(t)],
        { silent: true },
      )
      child.stderr?.on('data', (chunk: Buffer) => (died += chunk.toString()))
      t.after(() => child.kill())
      const [addresses] = (await once(child, 'message')) as [Running['addresses']]
      return { port: portOf(addresses.data) }
    }
    await assert.rejects(trailers(t, start), { name: 'AssertionError', message: /200/ })
    await until(() => died.includes('ERR_HTTP_TRAILER_INVALID'))
  })
})
