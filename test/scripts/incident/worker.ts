/**
 * A worker in a process of its own. For each job that it is given, it takes the lease, and writes a result
 * again and again. Arguments: its name, and the URL of the proxy.
 *
 * It sends its writes by itself, with the token of its lease, as workers in other languages do. The
 * client's own `lease.fetch` would notice after a pause that the lease is lost, and send nothing.
 */
import { request, type IncomingMessage } from 'node:http'
import { text } from 'node:stream/consumers'
import { setTimeout as delay } from 'node:timers/promises'
import {
  FencingClient,
  LeaseError,
  type Lease,
  type LeaseTerms,
} from '../../../src/client/client.ts'

export interface Job {
  readonly scope: string
  readonly ttl?: string
  readonly everyMs?: number
  /** After how many refusals it believes that it has lost the scope. Default: the first. */
  readonly believes?: number
}

/** What has become of a job. `held`: the worker has the lease. The others are results of writes. */
export interface Progress {
  readonly scope: string
  readonly result: string
}

const [holder = '', url = ''] = process.argv.slice(2)
const client = new FencingClient(url)

async function work({ scope, ttl, everyMs = 200, believes = 1 }: Job) {
  // Without a callback, a parent that was killed would cause an error.
  const tell = (result: string) =>
    process.send?.({ scope, result } satisfies Progress, undefined, undefined, () => undefined)
  const lease = await acquire({ scope, ttl, holder, wait: '24h' })
  tell('held')
  let refusals = 0
  while (refusals < believes) {
    // After a pause, the connection may be gone. Then it tries again.
    const result = await write(scope, lease.token).catch(() => 'no response')
    tell(result)
    if (result === 'stale') refusals++
    // It gives up, and leaves the scope to others.
    if (result === 'unknown') return lease.release()
    await delay(everyMs)
  }
}

/** Asks until it has the lease. On a busy machine, a short one may be over before its response arrives. */
async function acquire(terms: LeaseTerms): Promise<Lease> {
  for (;;) {
    try {
      return await client.acquire(terms)
    } catch (error) {
      if (!(error instanceof LeaseError)) throw error
    }
  }
}

/**
 * Sends headers and body in one system call, which `fetch` does not. A pause between the two would leave half an
 * upload, and the scope would have to settle.
 */
async function write(scope: string, token: string): Promise<string> {
  const options = { method: 'PUT', headers: { 'Fencing-Token': token }, agent: false }
  const response = await new Promise<IncomingMessage>((resolve, reject) => {
    request(`${url}${scope}/result`, options, resolve)
      .on('error', reject)
      .end(`the result of ${holder}`)
  })
  await text(response)
  return String(response.headers['fencing-result'] ?? response.statusCode)
}

process.on('message', (job: Job) => void work(job))
