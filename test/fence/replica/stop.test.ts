import assert from 'node:assert/strict'
import { test } from 'node:test'
import { Replica } from '../../../src/fence/replica/replica.ts'
import type { Commit, Committed, Refused } from '../../../src/store/store.ts'
import { MemoryStore } from '../../store/memory.ts'
import { ManualClock, SILENT } from '../../simulation/world.ts'

class Recording extends MemoryStore {
  readonly commits: Commit[] = []

  override commit(commit: Commit): Promise<Committed | Refused> {
    this.commits.push(commit)
    return super.commit(commit)
  }
}

const ignore = () => undefined

function newReplica(store: MemoryStore): Replica {
  const settings = { sessionTtlMs: 1_000, settleMs: 0, leads: true }
  return new Replica(store, settings, new ManualClock(), SILENT)
}

test('the last commit of a replica that stops ends its session, and does nothing else', async () => {
  const store = new Recording()
  const replica = newReplica(store)
  await replica.start({ wanted: ignore, notified: ignore, abortAll: ignore, evicted: ignore })
  await replica.stop(true)
  const last = store.commits.at(-1)
  assert.equal(last?.evicts.length, 1)
  assert.equal(last.leads, undefined)
})

test('a replica that could not start, because its port is busy, leaves the store alone', async () => {
  const store = new Recording()
  await newReplica(store).stop(true)
  assert.deepEqual(store.commits, [])
})
