/** Which refusals get a group of their own. All others must be counted. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { NIGHTLY_MS } from '../../../src/base/duration.ts'
import { sumBy } from '../../../src/base/lists.ts'
import {
  FIRST_PATHS,
  FIRST_USER_AGENTS,
  MAX_PATHS_PER_SENDER,
  MAX_SENDERS,
  RefusalTable,
  SHARED_PATHS,
  shapeOf,
} from '../../../src/evidence/records/refusal-table.ts'
import type { Example, RefusalGroup } from '../../../src/evidence/records/types.ts'

function group(example: Partial<Example> = {}, more: Partial<RefusalGroup> = {}): RefusalGroup {
  return {
    route: '/**',
    isPass: false,
    reason: 'missing',
    handling: 'refused',
    rest: undefined,
    example: {
      method: 'PUT',
      path: '/jobs/1',
      isUpgrade: false,
      hasToken: false,
      sender: 'a',
      ...example,
    },
    placement: '',
    count: 1,
    since: 1,
    until: 1,
    ...more,
  }
}

function tableOf(...groups: RefusalGroup[]): RefusalTable {
  const table = new RefusalTable()
  for (const one of groups) table.add(one)
  return table
}

const many = (length: number, example: (i: number) => Partial<Example>) =>
  Array.from({ length }, (_, i) => group(example(i)))

const listed = (table: RefusalTable, sender: string) =>
  table.all().filter(({ rest, example }) => rest === undefined && example.sender === sender).length

test('writes share a group only if they differ in nothing but the ids in their paths', () => {
  const around = (other: RefusalGroup) => tableOf(group(), { ...other }, group()).all()
  assert.deepEqual(around(group({ path: '/jobs/2' })), [group({}, { count: 3 })])
  for (const other of [
    group({ method: 'POST' }),
    group({ path: '/jobs/1/state' }),
    group({ isUpgrade: true }),
    group({ hasToken: true }),
    group({ sender: 'b' }),
    group({ userAgent: 'curl' }),
    group({ proxy: '10.0.0.9' }),
    group({}, { route: '/jobs/**' }),
    group({}, { isPass: true }),
    group({}, { reason: 'stale' }),
    group({}, { handling: 'observed' }),
    group({}, { rest: 'paths' }),
    group({}, { rest: 'senders' }),
  ])
    assert.deepEqual(around(other), [group({}, { count: 2 }), other])
})

test('numbers, UUIDs and long hexadecimal numbers are ids', () => {
  const hex = '0123456789abcdefABCD'
  assert.equal(
    shapeOf(`/0/170/job-3/123e4567-e89b-12d3-A456-426614174000/${hex}/${hex}0`),
    '/{n}/{n}/job-{n}/{uuid}/{hex}/{hex}',
  )
  const others = `/v2/007/2fa/a.1/%20/${hex.slice(1)}/x${hex}/${hex}x`
  assert.equal(shapeOf(others), others)
})

test('a group spans the times of its writes, and has an example from the minute of the last', () => {
  for (const [rest, expected] of [
    [undefined, '/jobs/2'],
    ['paths', '/jobs/3'],
    ['senders', '/jobs/3'],
  ] as const) {
    const writes = [59_000, 60_000, 61_000, 5].map((at, i) => {
      const path = `/jobs/${i + 1}`
      return group({ path }, { rest, count: 2, since: at - 1, until: at })
    })
    assert.deepEqual(tableOf(...writes).all(), [
      group({ path: expected }, { rest, count: 8, since: 4, until: 61_000 }),
    ])
  }
})

test('each sender and each of its first programs gets a group, however many paths the others have', () => {
  const flood = Array.from({ length: 10 }, (_, sender) =>
    many(30, (i) => ({ sender: `${sender}`, path: `/x${i}` })),
  ).flat()
  const table = tableOf(
    ...flood,
    ...many(30, (i) => ({ sender: 'paths', path: `/x${i}` })),
    ...many(30, (i) => ({ sender: 'programs', userAgent: `${i}` })),
  )
  assert.deepEqual(
    ['0', 'paths', 'programs'].map((sender) => listed(table, sender)),
    [MAX_PATHS_PER_SENDER, FIRST_PATHS, FIRST_USER_AGENTS],
  )
  assert.equal(
    table.all().filter(({ rest }) => rest === undefined).length,
    11 * FIRST_PATHS + SHARED_PATHS + FIRST_USER_AGENTS,
  )
  assert.equal(
    sumBy(table.all(), ({ count }) => count),
    360,
  )
})

test('further senders are counted for each route, and leave room for other reasons', () => {
  const table = tableOf(...many(MAX_SENDERS - 1, (i) => ({ sender: `${i}` })))
  const later = NIGHTLY_MS + 2
  assert.deepEqual(table.expire(later, Infinity), [])
  for (const sender of ['last', 'b', 'c', 'last']) table.add(group({ sender }))
  table.add(group({}, { route: '/jobs/**' }))
  assert.deepEqual(
    table
      .all()
      .slice(MAX_SENDERS - 1)
      .map(({ route, rest, count }) => [route, rest, count]),
    [
      ['/**', undefined, 2],
      ['/**', 'senders', 2],
      ['/jobs/**', 'senders', 1],
    ],
  )
  const stale = group({}, { reason: 'stale' })
  table.add(stale)
  table.expire(later, Infinity)
  assert.deepEqual(table.all(), [stale])
})

test('a write that follows the removal of all groups is not lost', () => {
  const table = tableOf(group())
  assert.deepEqual([table.take(), table.all()], [[group()], []])
  table.add(group())
  assert.deepEqual(table.all(), [group()])
})
