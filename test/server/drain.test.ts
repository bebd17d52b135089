import assert from 'node:assert/strict'
import http from 'node:http'
import https from 'node:https'
import path from 'node:path'
import { describe, test } from 'node:test'
import { selfSigned } from '../support/certificate.ts'
import {
  connect,
  head,
  startUpstream,
  startProxy,
  temporaryFolder,
  until,
  write,
  type HttpResponse,
} from '../support/harness.ts'

/** A stop refuses nobody: requests on open connections are served, and each response closes its own. */

describe('a proxy that stops while another takes over', () => {
  for (const scheme of ['http', 'https']) {
    test(`refuses no request and aborts none, over ${scheme}`, async (t) => {
      const folder = await temporaryFolder(t)
      const { file, cert } = await selfSigned(folder, 'IP:127.0.0.1')
      const tls = scheme === 'https' ? { cert: file, key: path.join(folder, 'tls.key') } : undefined
      const upstream = await startUpstream(t, ({ res }) => setTimeout(() => res.end('done'), 2))
      const [old, next] = [
        await startProxy(t, upstream.url, { tls }),
        await startProxy(t, upstream.url, { tls }),
      ]
      const counts = { old: 0, late: 0, next: 0 }
      let stopping = false
      let running = true
      /** Uses one connection for as long as it may. */
      const send = async () => {
        const agent = new (tls === undefined ? http : https).Agent({ keepAlive: true })
        t.after(() => agent.destroy())
        const ask = { agent, ...(tls && { tls: { ca: cert } }) }
        let to = old
        while (running) {
          const isLate = stopping
          const response: HttpResponse = await write(to.port, 42, ask)
          assert.equal(response.status, 200, response.body)
          if (to === next) counts.next++
          else counts[isLate ? 'late' : 'old']++
          if (response.headers.connection === 'close') to = next
          // So that some connections are idle when the stop begins.
          await new Promise((resolve) => setTimeout(resolve, 100))
        }
      }
      const clients = Promise.all(Array.from({ length: 20 }, send))
      await Promise.race([clients, until(() => counts.old > 200)])
      stopping = true
      const stopped = await old.close()
      await Promise.race([clients, until(() => counts.next > 200)])
      running = false
      await clients
      assert.equal(stopped.clean, true)
      assert.ok(counts.late > 0, 'requests came on open connections')
      t.diagnostic(`${JSON.stringify(counts)}, 0 refused`)
    })
  }

  test('closes silent connections after a moment, and waits for nobody else', async (t) => {
    const upstream = await startUpstream(t)
    const [busy, idle] = [await startProxy(t, upstream.url), await startProxy(t, upstream.url)]
    const client = await connect(t, idle.port)
    client.send(head(42, 'Content-Length: 0'))
    await until(() => client.received.endsWith('done'))
    const since = performance.now()
    const took = async (closing: Promise<unknown>) => {
      await closing
      return performance.now() - since
    }
    const [withoutAny, withOne] = await Promise.all([took(busy.close()), took(idle.close())])
    assert.ok(client.ended)
    assert.equal(client.reset, false)
    assert.ok(withOne >= 1_000, `${withOne} ms`)
    assert.ok(withoutAny < withOne, `${withoutAny} ms`)
  })
})
