import assert from 'node:assert/strict'
import { test } from 'node:test'
import { Replica } from '../../../src/fence/replica/replica.ts'
import type { Commit, Committed, Refused } from '../../../src/store/store.ts'
import { MemoryEngine } from '../../../src/store/memory.ts'
import { ManualClock } from '../../simulation/world.ts'

test('a bell that rings while a commit is answered is not lost', async () => {
  let answer: (() => void) | undefined
  let commits = 0
  let ring: () => void = () => undefined
  class Slow extends MemoryEngine {
    override async commit(commit: Commit): Promise<Committed | Refused> {
      const committed = await super.commit(commit)
      // The answer to the second commit is on its way for a while.
      if (++commits === 2) await new Promise<void>((resolve) => (answer = resolve))
      return committed
    }

    override listen(bell: () => void): void {
      ring = bell
    }
  }
  const ignore = () => undefined
  const events = { committed: ignore, failed: ignore, lapsed: ignore, recovered: ignore, buried: ignore, halted: ignore } // prettier-ignore
  const settings = { sessionTtlMs: 1_000, settleMs: 0 }
  const replica = new Replica(new Slow(), settings, new ManualClock(), events)
  let rang = 0
  await replica.start({ wanted: ignore, rang: () => rang++, cutOff: ignore, buried: ignore })
  replica.leave('/a')
  const settled = () => new Promise((resolve) => setImmediate(resolve))
  await settled()
  assert.ok(answer !== undefined)
  rang = 0
  ring()
  answer()
  await settled()
  assert.deepEqual([commits, rang], [3, 1])
})
