/** A MOVE follows the rules of its Destination's route, too. */
import assert from 'node:assert/strict'
import type { Scenario, Scenarios } from './scenario.ts'

const DRAFTS = { path: '/drafts/{job:int}/**', scope: '/jobs/{job}', mode: 'observe' }

/** A stale owner moves `source` to the enforced route of the jobs. */
const staleMove = (source: string, expected: readonly [number, string]): Scenario => ({
  setup: { routes: [DRAFTS] },
  async play(it) {
    const { token } = await it.own()
    await it.takeOver()
    const move = { line: `MOVE ${source}`, headers: { Destination: '/jobs/1/state' } }
    const { status, result } = await it.write(token, {}, move)
    assert.deepEqual([status, result], expected)
  },
})

export const MOVES: Scenarios = {
  'a stale MOVE from an observed route to an enforced one of the same scope is refused': staleMove(
    '/drafts/1/x',
    [409, 'stale'],
  ),
  'an ambiguous MOVE from an observed route to an enforced one is refused': staleMove(
    '/drafts/01/x',
    [400, 'ambiguous'],
  ),
}
