import assert from 'node:assert/strict'
import { test } from 'node:test'
import { free } from '../../../src/proxy/upstream/free.ts'

const held = () => process.memoryUsage().arrayBuffers

test('the memory of a buffer is free at once, without a garbage collection', () => {
  const before = held()
  for (let i = 0; i < 5; i++) {
    const buffer = Buffer.alloc(10_000_000)
    assert.ok(held() - before >= buffer.length)
    free(buffer)
    assert.equal(buffer.length, 0)
    assert.ok(held() - before < 1_000_000)
  }
})

test('memory that a small buffer shares with others stays', () => {
  const [one, other] = [Buffer.from('one'), Buffer.from('other')]
  assert.equal(one.buffer, other.buffer)
  free(one)
  assert.deepEqual([one.toString(), other.toString()], ['one', 'other'])
})
