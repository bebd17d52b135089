import { text } from 'node:stream/consumers'
import type { DemoEvent } from './events.ts'
import { startServer, type Server } from './server.ts'

/**
 * The API that nobody wants to change. It stores every result that it receives, and does not know
 * about leases, so the last write wins.
 */
export interface LegacyApi extends Server {
  /** What it received and stored, in order. */
  readonly history: readonly string[]
  /** Delays storing the next write until the returned function is called. */
  slowDown(): () => void
}

export async function startLegacyApi(report: (event: DemoEvent) => void): Promise<LegacyApi> {
  const results = new Map<string, string>()
  const history: string[] = []
  let slow: Promise<void> | undefined

  const server = await startServer(async (req, res) => {
    const job = req.url ?? ''
    if (req.method !== 'PUT') {
      res.end(results.get(job) ?? '')
      return
    }
    const result = await text(req)
    const held = slow
    slow = undefined
    history.push(`receives ${result}`)
    report({ kind: 'received', result, slow: held !== undefined })
    await held
    results.set(job, result)
    history.push(`stores ${result}`)
    report({ kind: 'stored', result })
    res.end('stored')
  })

  return {
    ...server,
    history,
    slowDown() {
      let store = () => {}
      slow = new Promise((resolve) => (store = resolve))
      return () => store()
    },
  }
}
