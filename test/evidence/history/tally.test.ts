import assert from 'node:assert/strict'
import { test } from 'node:test'
import fc from 'fast-check'
import type { Sender } from '../../../src/model/sender.ts'
import type { NewEvent, HistoryEvent } from '../../../src/evidence/history/history.ts'
import {
  MAX_PER_EVENT,
  MAX_PER_SCOPE,
  MAX_WAITING,
  Tally,
  type Entry,
} from '../../../src/evidence/history/tally.ts'
import type { Token } from '../../../src/model/token.ts'

const START = 1_700_000_040_000 // A minute begins.

const write = (scope: string, token = 41): NewEvent => ({
  event: 'write',
  scope,
  token: BigInt(token) as Token,
})

const requester = (requestId: string): Sender => ({
  requestId,
  remote: '192.0.2.7',
  client: undefined,
  traceId: undefined,
  method: 'PUT',
  path: '/jobs/17',
})

/** The disk, which may refuse. It keeps what an entry was when it was written. */
class Disk {
  readonly rows: { entry: Entry; count: number; mark: Token | undefined }[] = []

  save(tally: Tally, isHealthy = true): void {
    const batch = tally.take()
    if (!isHealthy) {
      tally.putBack(batch)
      return
    }
    const ids: number[] = []
    for (const entry of batch) {
      const { count, mark } = entry
      if (entry.id === undefined) ids.push(this.rows.push({ entry, count, mark }) - 1)
      else this.rows[entry.id] = { entry, count, mark }
    }
    tally.written(batch, ids)
  }

  saveAll(tally: Tally): void {
    while (tally.waiting > 0) this.save(tally)
  }

  /** How much has happened, and how much of it has no entry. */
  count(event?: HistoryEvent): number {
    const rows = this.rows.filter(({ entry }) => event === undefined || entry.event === event)
    return rows.reduce((sum, { count }) => sum + count, 0)
  }
}

test('nothing is counted twice or forgotten, whenever the disk fails; each thing has one entry a minute', () => {
  const happened = fc.record({
    event: fc.constantFrom<HistoryEvent>('write', 'takeover', 'stale_write'),
    scope: fc.option(fc.constantFrom('/jobs/1', '/jobs/2'), { nil: undefined }),
    token: fc.option(fc.constantFrom(41n as Token, 42n as Token), { nil: undefined }),
    mark: fc.option(fc.constantFrom(7n as Token, 8n as Token), { nil: undefined }),
    holder: fc.option(fc.constantFrom('a', 'b'), { nil: undefined }),
  })
  const step = fc.oneof(
    { weight: 5, arbitrary: happened },
    { weight: 1, arbitrary: fc.constantFrom('save' as const, 'fail' as const) },
    { weight: 1, arbitrary: fc.nat(50_000) },
  )
  fc.assert(
    fc.property(fc.array(step, { maxLength: 100 }), (steps) => {
      const tally = new Tally()
      const disk = new Disk()
      const expected = new Map<string, { count: number; mark: Token | undefined }>()
      let now = START
      for (const each of steps) {
        if (typeof each === 'number') now += each
        else if (typeof each === 'string') disk.save(tally, each === 'save')
        else {
          tally.note(each, now)
          const { mark, ...others } = each
          const key = keyOf(others, now)
          expected.set(key, { count: (expected.get(key)?.count ?? 0) + 1, mark })
        }
      }
      disk.saveAll(tally)
      const found = disk.rows.map(
        ({ entry, count, mark }) => [keyOf(entry, entry.at), { count, mark }] as const,
      )
      assert.equal(found.length, expected.size)
      assert.deepEqual(new Map(found), expected)
    }),
  )
})

function keyOf({ event, scope, token, holder }: Omit<NewEvent, 'mark'>, at: number): string {
  return [Math.floor(at / 60_000), event, scope, token, holder].join()
}

test('the sender is read for the first event, and once after each flush', () => {
  const tally = new Tally()
  const disk = new Disk()
  const asked: string[] = []
  const note = (id: string) =>
    tally.note(write('/jobs/17'), START, () => {
      asked.push(id)
      return requester(id)
    })
  for (const id of ['1', '2']) note(id)
  disk.saveAll(tally)
  for (const id of ['3', '4']) note(id)
  assert.deepEqual(asked, ['1', '3'])
})

test('overlong client input is truncated', () => {
  const tally = new Tally()
  const long = 'ü'.repeat(100_000)
  const happened = { ...write('/jobs/17'), holder: long, by: long }
  tally.note(happened, START, () => ({
    ...requester(long),
    client: long,
    method: long,
    path: long,
  }))
  const [entry] = tally.take()
  for (const text of [entry?.holder, entry?.by]) assert.ok(Number(text?.length) <= 512)
  assert.ok(Number(entry?.sender?.length) < 3000)
})

test('a storm in one scope hides nothing of the others, and little of its own', () => {
  const tally = new Tally()
  const disk = new Disk()
  for (let token = 0; token < 10_000; token++) {
    tally.note({ ...write('/jobs/17', token), event: 'takeover' }, START)
  }
  tally.note({ ...write('/jobs/17'), event: 'raised_by_hand' }, START)
  tally.note({ ...write('/jobs/18'), event: 'takeover' }, START)
  disk.saveAll(tally)
  assert.equal(disk.count('takeover'), MAX_PER_SCOPE + 1)
  assert.equal(disk.count('raised_by_hand'), 1)
  const leftOut = disk.rows.filter(({ entry }) => entry.event === 'left_out')
  assert.deepEqual(
    leftOut.map(({ entry: { scope, result, count } }) => ({ scope, result, count })),
    [{ scope: '/jobs/17', result: 'takeover', count: 10_000 - MAX_PER_SCOPE }],
  )
})

test('a storm of one event over all scopes hides no other event, and only ten seconds of its own', () => {
  const tally = new Tally()
  const disk = new Disk()
  for (let job = 0; job < 10_000; job++) tally.note(write(`/jobs/${job}`), START)
  tally.note({ ...write('/jobs/1'), event: 'takeover' }, START)
  tally.note(write('/jobs/new'), START + 10_000)
  disk.saveAll(tally)
  assert.equal(disk.count('write'), MAX_PER_EVENT + 1)
  assert.equal(disk.count('takeover'), 1)
  assert.equal(disk.count('left_out'), 10_000 - MAX_PER_EVENT)
})

test('while the disk takes nothing, some thousand entries wait, and the rest is one entry', () => {
  const tally = new Tally()
  const disk = new Disk()
  const minutes = 100
  for (let minute = 0; minute < minutes; minute++) {
    for (let job = 0; job < 200; job++) tally.note(write(`/jobs/${job}`), START + minute * 60_000)
    disk.save(tally, false)
  }
  assert.equal(tally.waiting, MAX_WAITING + 1)
  disk.saveAll(tally)
  assert.equal(disk.count(), minutes * 200)
  assert.equal(disk.rows.length, MAX_WAITING + 1)
  tally.note(write('/jobs/1'), START + minutes * 60_000)
  disk.saveAll(tally)
  assert.equal(disk.count('write'), MAX_WAITING + 1, 'it goes on as before')
})

test('long writes share an entry, whose duration covers those that follow each other without a pause', () => {
  const tally = new Tally()
  tally.note({ ...write('/a'), durationMs: 4_000 }, START + 5_000)
  tally.note(write('/a'), START + 5_100)
  tally.note({ ...write('/a'), durationMs: 2_000 }, START + 7_500)
  const [long, brief] = tally.take()
  assert.deepEqual([long?.count, long?.durationMs, brief?.durationMs], [2, 6_500, undefined])
  tally.note({ ...write('/a'), durationMs: 3_000 }, START + 20_000)
  assert.deepEqual([long?.count, long?.durationMs], [3, 3_000])
})

test('an entry keeps the longest of its writes, whether they overlap or pause', () => {
  const tally = new Tally()
  tally.note({ ...write('/a'), durationMs: 40_000 }, START + 5_000)
  tally.note({ ...write('/a'), durationMs: 40_000 }, START + 15_000)
  const [entry] = tally.take()
  assert.deepEqual([entry?.durationMs, entry?.longestMs], [50_000, 40_000])
  tally.note({ ...write('/a'), durationMs: 2_000 }, START + 30_000)
  assert.equal(entry?.longestMs, 40_000)
})
