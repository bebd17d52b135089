import assert from 'node:assert/strict'
import { test } from 'node:test'
import { free } from '../../../../src/core/proxy/upstream/free.ts'

const BYTES = 10_000_000

const held = () => process.memoryUsage().arrayBuffers

test('the memory of a buffer is free at once, without a garbage collection', () => {
  for (let i = 0; i < 5; i++) {
    const buffer = Buffer.alloc(BYTES)
    const before = held()
    free(buffer)
    const freed = before - held()
    // Other buffers come and go meanwhile, but they are far smaller.
    assert.ok(freed > 0.9 * BYTES, `${freed} bytes were freed`)
    assert.equal(buffer.length, 0)
  }
})

test('memory that a small buffer shares with others stays', () => {
  const [one, other] = [Buffer.from('one'), Buffer.from('other')]
  assert.equal(one.buffer, other.buffer)
  free(one)
  assert.deepEqual([one.toString(), other.toString()], ['one', 'other'])
})
