import { text } from 'node:stream/consumers'
import type { DemoEvent } from './events.ts'
import { startServer, type Server } from './server.ts'

/** The obvious first attempt: check the number, then forward. Act 3 shows why this is not enough. */
export async function startNaiveProxy(
  upstream: string,
  report: (event: DemoEvent) => void,
): Promise<Server> {
  let highest = 0n
  return startServer(async (req, res) => {
    const token = BigInt(String(req.headers['fencing-token']))
    if (token < highest) {
      res.writeHead(409).end()
      return
    }
    highest = token
    report({ kind: 'checked', token: String(token) })
    const response = await fetch(upstream + (req.url ?? ''), {
      method: 'PUT',
      body: await text(req),
    })
    res.writeHead(response.status).end(await response.text())
  })
}
