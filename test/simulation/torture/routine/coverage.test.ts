import assert from 'node:assert/strict'
import { test } from 'node:test'
import { gapsOf } from './coverage.ts'
import type { DoneJob, Entry } from './history.ts'
import { OPERATIONS } from './settings.ts'

const JOB: DoneJob = {
  kind: 'done',
  job: '1.1',
  client: 'go',
  scope: 'further',
  which: 1,
  lacksWait: true,
  startedAt: 2,
  wroteAt: [5, 25],
}

function gapsWith(changes: Partial<DoneJob>, marks = 1): string[] {
  const history: Entry[] = [
    { at: 1, kind: 'declared', name: 'further' },
    { at: 10, kind: 'sidecar', which: 1, does: 'ends' },
    { at: 20, kind: 'ready' },
    { at: 30, ...JOB, ...changes },
    { at: 40, kind: 'pruned', marks },
  ]
  return gapsOf({ clients: ['go'], operations: OPERATIONS }, history).map(({ message }) => message)
}

test('a round with a used name, a survived restart and a deleted mark has no gap', () => {
  assert.deepEqual(gapsWith({}), [])
  assert.deepEqual(gapsWith({ which: undefined }), [])
})

test('a round must write under its new name', () => {
  assert.deepEqual(gapsWith({ scope: 'backup' }), ['no job has written under the new name further'])
})

test('each client must write before and after a restart of its own proxy', () => {
  const misses: Partial<DoneJob>[] = [
    { client: 'run' },
    { which: 2 },
    { wroteAt: [5, 15] },
    { wroteAt: [15, 25] },
  ]
  for (const miss of misses)
    assert.deepEqual(gapsWith(miss), ['no job of go has written before and after a restart'])
})

test('a round with a prune must delete a mark', () => {
  assert.deepEqual(gapsWith({}, 0), ['no prune has deleted a mark'])
})

test('a round need not exercise an operation that it leaves out', () => {
  assert.deepEqual(gapsOf({ clients: ['go'], operations: ['reload'] }, []), [])
})
