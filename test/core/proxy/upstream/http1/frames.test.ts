import assert from 'node:assert/strict'
import { test } from 'node:test'
import fc from 'fast-check'
import { FrameScanner } from '../../../../../src/core/proxy/upstream/http1/frames.ts'

const PING = 0x89

/** A masked frame. Its payload looks like control frames. */
function frame(first: number, length: number): Buffer {
  const extended = Buffer.alloc(length < 126 ? 0 : length < 65_536 ? 2 : 8)
  if (extended.length > 0)
    extended.writeUIntBE(length, Math.max(0, extended.length - 4), Math.min(4, extended.length))
  const short = length < 126 ? length : extended.length === 2 ? 126 : 127
  return Buffer.concat([Buffer.of(first, 0x80 | short), extended, Buffer.alloc(4 + length, PING)])
}

const frames = fc.oneof(
  fc.record({ first: fc.constantFrom(0x88, PING, 0x8a), length: fc.nat(125) }),
  fc.record({
    first: fc.constantFrom(0x81, 0x82, 0x01, 0x00, 0x80, 0xc1, 0x8b),
    length: fc.constantFrom(0, 1, 125, 126, 65_535, 65_536),
  }),
)

test('exactly the reads with bytes of a message count, however the frames are split', () => {
  fc.assert(
    fc.property(
      fc.array(frames),
      fc.infiniteStream(fc.constantFrom(1, 3, 20, 50_000)),
      (all, sizes) => {
        const parts = all.map(({ first, length }) => frame(first, length))
        const bytes = Buffer.concat(parts)
        const isMessage = Buffer.concat(
          parts.map((part) =>
            Buffer.alloc(part.length, [0x88, PING, 0x8a].includes(part.readUInt8()) ? 0 : 1),
          ),
        )
        const scanner = new FrameScanner()
        for (let at = 0, end; at < bytes.length; at = end) {
          end = at + Number(sizes.next().value)
          assert.equal(
            scanner.hasMessage(bytes.subarray(at, end)),
            isMessage.subarray(at, end).includes(1),
          )
        }
      },
    ),
  )
})

test('a control frame that is too long, or not masked, counts as a message', () => {
  assert.ok(new FrameScanner().hasMessage(frame(PING, 126)))
  assert.ok(new FrameScanner().hasMessage(Buffer.of(PING, 0)))
})
