import assert from 'node:assert/strict'
import { test } from 'node:test'
import { Replica } from '../../../src/fence/replica/replica.ts'
import type { Commit, Committed, Refused } from '../../../src/store/store.ts'
import { MemoryEngine } from '../../../src/store/memory.ts'
import { ManualClock } from '../../simulation/world.ts'

class Recording extends MemoryEngine {
  readonly commits: Commit[] = []

  override commit(commit: Commit): Promise<Committed | Refused> {
    this.commits.push(commit)
    return super.commit(commit)
  }
}

const ignore = () => undefined

function newReplica(engine: MemoryEngine): Replica {
  const events = { committed: ignore, failed: ignore, lapsed: ignore, recovered: ignore, buried: ignore, halted: ignore } // prettier-ignore
  const settings = { sessionTtlMs: 1_000, settleMs: 0, leads: true }
  return new Replica(engine, settings, new ManualClock(), events)
}

test('the last commit of a replica that stops ends its session, and does nothing else', async () => {
  const engine = new Recording()
  const replica = newReplica(engine)
  await replica.start({ wanted: ignore, rang: ignore, cutOff: ignore, buried: ignore })
  await replica.stop(true)
  const last = engine.commits.at(-1)
  assert.equal(last?.buries.length, 1)
  assert.equal(last.leads, undefined)
})

test('a replica that could not start, because its port is busy, leaves the store alone', async () => {
  const engine = new Recording()
  await newReplica(engine).stop(true)
  assert.deepEqual(engine.commits, [])
})
