import { setTimeout as delay } from 'node:timers/promises'
import { now, type DemoEvent } from './events.ts'
import { startServer, type Server } from './server.ts'

/** Short, since every act waits for a lease to run out. A real one would last about 15 s. */
export const LEASE_MS = 600

/**
 * Grants the lease of one job, to one worker at a time, with a token that is one higher each time.
 * POST /lease acquires it, and waits while another worker holds it. PUT /lease/{token} renews it.
 */
export async function startLeaseSource(report: (event: DemoEvent) => void): Promise<Server> {
  let token = 40
  let held = false
  let end = 0
  return startServer(async (req, res) => {
    if (req.method === 'PUT') {
      const current = held && now() < end && req.url === `/lease/${token}`
      if (current) end = now() + LEASE_MS
      res.writeHead(current ? 204 : 410).end()
      return
    }
    while (now() < end) await delay(5)
    if (held) report({ kind: 'expired', token: String(token) })
    held = true
    token++
    end = now() + LEASE_MS
    res.end(JSON.stringify({ token: String(token) }))
  })
}
