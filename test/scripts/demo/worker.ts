/**
 * A worker. It acquires the lease of job 17, works, and writes the result. It renews the lease while
 * it runs. While it is paused it cannot, and afterwards it does not know that it was paused.
 *
 * Arguments: its name, the URL of the lease source, and the URL to write to. It reports what it does
 * in JSON lines on stdout.
 */
import { once } from 'node:events'
import { now, type DemoEvent, type WorkerName } from './events.ts'
import { LEASE_MS } from './lease-source.ts'

const [worker, leases, target] = process.argv.slice(2) as [WorkerName, string, string]

function report(event: DemoEvent): void {
  process.stdout.write(`${JSON.stringify({ ...event, at: now() })}\n`)
}

const leased = await fetch(`${leases}/lease`, { method: 'POST' })
const { token } = (await leased.json()) as { token: string }
report({ kind: 'leased', worker, token })
const renewing = setInterval(() => {
  // The response says whether the lease is lost, but too late for a write that is sent meanwhile.
  fetch(`${leases}/lease/${token}`, { method: 'PUT' }).catch(() => undefined)
}, LEASE_MS / 4)

// The work lasts until the demo ends it, so that the demo can pause the worker before, without a race.
await once(process.stdin, 'data')
process.stdin.destroy()

report({ kind: 'sent', worker, token })
const response = await fetch(`${target}/jobs/17/result`, {
  method: 'PUT',
  headers: { 'Fencing-Token': token },
  body: `${worker}'s result`,
})
await response.text()
report({
  kind: 'response',
  worker,
  token,
  status: response.status,
  result: response.headers.get('fencing-result') ?? undefined,
})
clearInterval(renewing)
