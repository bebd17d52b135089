import { Agent } from 'node:http'
import type { TestContext } from 'node:test'
import { NewConnections } from '../../src/core/proxy/upstream/new-connections.ts'

/** Until the test ends, writes reuse upstream connections as in a flood. A busy machine cannot keep up a real one. */
export function asInFlood(t: TestContext): void {
  t.mock.method(NewConnections.prototype, 'allows', () => false)
}

/** A client that keeps its connections. */
export function keepingAgent(t: TestContext): Agent {
  const agent = new Agent({ keepAlive: true })
  t.after(() => agent.destroy())
  return agent
}
