import assert from 'node:assert/strict'
import type { TestContext } from 'node:test'
import { write } from '../request.ts'
import { startUpstream } from '../upstream.ts'
import { leased, release, type Leased } from './asks.ts'

/** Resolves to the URL of an API that responds 503. */
export async function startFailingUpstream(t: TestContext): Promise<string> {
  return (await startUpstream(t, ({ res }) => void res.writeHead(503).end())).url
}

/** Leaves the scope free, but with a write to that API, which settles for a minute. */
export async function blockScope(port: number, scope: string): Promise<Leased> {
  const former = await leased(port, { scope })
  assert.equal((await write(port, former.token, { path: scope })).status, 503)
  await release(port, former.lease)
  return former
}
