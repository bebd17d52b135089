/**
 * The API behind the proxy, in a process of its own. It stores what it receives, unless it is told to do
 * otherwise with the writes to a scope.
 */
import type { IncomingMessage } from 'node:http'
import { text } from 'node:stream/consumers'
import { startServer } from '../demo/server.ts'

/**
 * `hang`: they get no response. `break`: their connections are closed instead. `respond`: back to normal, as after a
 * restart. So the connections of those that hang are closed, too.
 */
export interface Fault {
  readonly scope: string
  readonly does: 'respond' | 'hang' | 'break'
}

/** `url` comes once, at the start. The others tell that a fault has begun, or that a write has met it. */
export type Told = { readonly url: string } | { readonly begun: Fault } | { readonly met: Fault }

const faults = new Map<string, Fault>()
const results = new Map<string, string>()
const hanging: { readonly scope: string; readonly req: IncomingMessage }[] = []
// Without a callback, a parent that was killed would cause an error.
const tell = (told: Told) => process.send?.(told, undefined, undefined, () => undefined)

const { url } = await startServer(async (req, res) => {
  const path = req.url ?? ''
  if (req.method !== 'PUT') {
    res.end(results.get(path) ?? '')
    return
  }
  const result = await text(req)
  const fault = faults.get(path.slice(0, path.lastIndexOf('/')))
  if (fault === undefined) {
    results.set(path, result)
    res.end('stored')
    return
  }
  if (fault.does === 'break') req.socket.destroy()
  else hanging.push({ scope: fault.scope, req })
  tell({ met: fault })
})

process.on('message', (fault: Fault) => {
  if (fault.does === 'respond') {
    faults.delete(fault.scope)
    for (const { scope, req } of hanging) if (scope === fault.scope) req.socket.destroy()
  } else faults.set(fault.scope, fault)
  tell({ begun: fault })
})
tell({ url })
