import type { Dispatcher } from 'undici'
import type { Fleet } from './fleet.ts'

export const CLIENTS = 50

type Balancer = Pick<Fleet, 'pick'>

/** Does the `n`th operation of its kind. */
export type Work = (fleet: Balancer, n: number) => Promise<void>

class UnexpectedStatus extends Error {}

const BODY = 'x'.repeat(128)

export function ownersWrite(scopes: number): Work {
  return (fleet, n) => write(fleet, `/jobs/${n % scopes}-owned`, '1')
}

export function takeover(scopes: number): Work {
  return (fleet, n) => write(fleet, `/jobs/${n % scopes}-owned`, String(n + 2))
}

export const job: Work = async (fleet, n) => {
  const scope = `/jobs/${n}`
  const path = '/_fencing/leases'
  const headers = { 'Content-Type': 'application/json' }
  const granted = await send(fleet, 201, {
    method: 'POST',
    path,
    headers,
    body: JSON.stringify({ scope }),
  })
  const { lease, token } = JSON.parse(granted) as { lease: string; token: string }
  for (let i = 0; i < 3; i++) await write(fleet, scope, token)
  await send(fleet, 204, { method: 'DELETE', path: `${path}/${lease}` })
}

/** Does the operations from `first` on. Returns how many met an unexpected status. */
export async function run(
  work: Work,
  fleet: Balancer,
  first: number,
  count: number,
): Promise<number> {
  let next = first
  let failed = 0
  const client = async () => {
    while (next < first + count) {
      await work(fleet, next++).catch((error: unknown) => {
        if (!(error instanceof UnexpectedStatus)) throw error
        failed++
      })
    }
  }
  await Promise.all(Array.from({ length: CLIENTS }, client))
  return failed
}

async function write(fleet: Balancer, scope: string, token: string): Promise<void> {
  const headers = { 'Fencing-Token': token }
  await send(fleet, 200, { method: 'POST', path: `${scope}/state`, headers, body: BODY })
}

async function send(
  fleet: Balancer,
  expected: number,
  options: Dispatcher.RequestOptions,
): Promise<string> {
  const { statusCode, body } = await fleet.pick().request(options)
  const text = await body.text()
  if (statusCode !== expected) throw new UnexpectedStatus(text)
  return text
}
