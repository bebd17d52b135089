/** The lists of recent writes stay short, and keep what the findings need. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { sumBy } from '../../../src/base/lists.ts'
import { parseToken } from '../../../src/model/token.ts'
import { RecentRecorder } from '../../../src/evidence/records/recent.ts'
import { createRouteRecord } from '../../../src/evidence/records/route-record.ts'
import {
  CHECK_FAILED,
  RECENT_WRITES,
  type RecentWrite,
} from '../../../src/evidence/records/types.ts'
import {
  forwarded,
  disconnected,
  refused,
  type WriteEvent,
} from '../../../src/core/proxy/write-event.ts'
import { OK } from './recorded.ts'

const ALL = '/**'
const TOKEN = parseToken('41') ?? assert.fail()

const inScope = (scope: string) => ({ route: ALL, scope, token: TOKEN })
const accepted = (scope = 'a') => forwarded('fenced', ALL, inScope(scope), 'accepted', OK, 1)
const stale = (scope = 'a') => refused(ALL, inScope(scope), 'stale')
const MISSING = refused(ALL, { route: ALL }, 'missing')
const FORBIDDEN = refused(ALL, { route: ALL }, 'forbidden')
const MALFORMED = refused(ALL, { route: ALL }, 'malformed')

/** One route for every path. Each write takes a millisecond. */
function createRecorder() {
  const record = createRouteRecord({ route: ALL, isPass: false }, 'enforce', '', 0)
  const recorder = new RecentRecorder<{ target: string; sender: string }>(
    () => [record],
    ({ sender }) => sender,
  )
  const clock = { now: 0 }
  function add(count: number, event: WriteEvent, target = '/jobs/1', sender = 'worker'): void {
    const hasToken = event !== MISSING && event !== FORBIDDEN
    for (let i = 0; i < count; i++)
      recorder.add(record, { target, sender }, event, hasToken, new Set([ALL]), ++clock.now)
  }
  const compact = () => recorder.compact(recent)
  const ownerTimes = () => new Map(recorder.read(0).owners)
  const { recent } = record
  return { recent, clock, add, compact, ownerTimes }
}

const countOf = (writes: readonly RecentWrite[]) => sumBy(writes, ({ count }) => count)

const merged = (writes: readonly RecentWrite[]) =>
  writes
    .slice(0, -RECENT_WRITES)
    .map(({ count, result, since, until }) => `${count} ${result} ${since}-${until}`)

test('in a flood, each list stays short and counts every failure', () => {
  const { recent, add } = createRecorder()
  add(1_000, stale())
  add(1_000, MALFORMED)
  add(1_000, MISSING, '/wp-login.php', 'scanner')
  for (const list of [recent.stale, recent.counted, recent.tokenless]) {
    assert.equal(countOf(list), 1_000)
    assert.ok(list.length < 300)
  }
})

test('writes in ever new scopes do not fill the list', () => {
  const { recent, add, compact } = createRecorder()
  for (let i = 0; i < 299; i++) add(1, stale(`${i}`))
  compact()
  assert.equal(recent.stale.length, 200 + RECENT_WRITES)
})

test('of the earlier writes, the last success and the failures after it are kept', () => {
  const { recent, add, compact } = createRecorder()
  add(5, MALFORMED)
  add(5, accepted())
  add(5, MALFORMED)
  add(5, refused(ALL, inScope('a'), 'unavailable', undefined, CHECK_FAILED))
  add(RECENT_WRITES, accepted())
  compact()
  assert.deepEqual(merged(recent.counted), [
    '1 worked 10-10',
    '5 malformed 11-15',
    `5 ${CHECK_FAILED} 16-20`,
  ])
})

test('stale writes are not merged across scopes, results or the last write of the owner', () => {
  const { recent, add, compact } = createRecorder()
  add(2, stale())
  add(1, accepted())
  add(2, stale())
  add(2, stale('b'))
  add(2, refused(ALL, inScope('a'), 'superseded'))
  add(RECENT_WRITES, stale())
  compact()
  assert.deepEqual(merged(recent.stale), [
    '2 stale 1-2',
    '2 stale 4-5',
    '2 stale 6-7',
    '2 superseded 8-9',
  ])
})

test('tokenless writes are not merged across results, senders, or paths that differ in more than digits and query', () => {
  const { recent, add, compact } = createRecorder()
  for (const target of ['/a/0', '/a/19?x', '/a/', '/a/:', '/a//', '/b/0'])
    add(1, MISSING, target, 'one')
  add(1, FORBIDDEN, '/a/0', 'one')
  add(1 + RECENT_WRITES, MISSING, '/a/0', 'other')
  compact()
  assert.deepEqual(
    recent.tokenless.slice(0, -RECENT_WRITES).map(({ count }) => count),
    [3, 1, 1, 1, 1, 1],
  )
})

test('a scanner cannot displace a tokenless write whose sender or path has come with a token', () => {
  const { recent, add } = createRecorder()
  add(1, accepted())
  add(1, MISSING, '/jobs/2', 'other')
  add(1, MISSING, '/other', 'worker')
  add(1, MISSING, '/other', 'other')
  assert.deepEqual([countOf(recent.counted), countOf(recent.tokenless)], [3, 1])
})

test('the senders of 50 writes with a token are noted in each second', () => {
  const { recent, clock, add } = createRecorder()
  const isNoted = (sender: string) => {
    add(1, accepted(), '/jobs/1', sender)
    add(1, MISSING, '/other', sender)
    return recent.counted.at(-1)?.result === 'missing'
  }
  add(49, accepted())
  assert.deepEqual([isNoted('50th'), isNoted('51st')], [true, false])
  clock.now += 1_000
  add(49, accepted())
  assert.deepEqual([isNoted('51st'), isNoted('52nd')], [true, false])
})

test('a write shows that its scope has an owner only if the fence has accepted it', () => {
  const write = inScope('a')
  for (const [event, owners] of [
    [accepted(), 1],
    [refused(ALL, write, 'busy', undefined, 'barrier_timeout'), 1],
    [disconnected(ALL, write, 'barrier'), 1],
    [disconnected(ALL, write, 'commit'), 0],
    [refused(ALL, write, 'busy'), 0],
    [stale(), 0],
    [forwarded('observed', ALL, write, 'stale', OK, 1), 0],
  ] as const) {
    const { add, ownerTimes } = createRecorder()
    add(1, event)
    assert.equal(ownerTimes().size, owners, `${event.kind} ${event.result}`)
  }
})

test('a write with several scopes is an owner’s in each, and is stale in the one that was taken over', () => {
  const { recent, add, ownerTimes } = createRecorder()
  const parts = [inScope('a'), inScope('b')]
  add(1, forwarded('fenced', ALL, { ...inScope('a'), parts }, 'accepted', OK, 1))
  add(1, accepted('a'))
  const overtaken = [inScope('a'), { ...inScope('b'), overtakenBy: TOKEN }]
  add(1, refused(ALL, { ...inScope('a'), parts: overtaken }, 'stale'))
  assert.equal(ownerTimes().get(recent.stale[0]?.scope ?? NaN), 1)
})

test('the owner of a scope with stale writes is remembered through a flood in other scopes', () => {
  const { recent, add, ownerTimes } = createRecorder()
  add(1, accepted())
  add(1, stale())
  for (let i = 0; i < 1_000; i++) add(1, accepted(`${i}`))
  assert.equal(ownerTimes().get(recent.stale[0]?.scope ?? NaN), 1)
  assert.ok(ownerTimes().size <= 600)
})

test('the hashes do not change, because replicas of other releases compare them', () => {
  const { recent, add } = createRecorder()
  add(1, MISSING, '/jobs/17?a', 'scanner')
  add(1, stale('job'))
  assert.deepEqual(
    [
      recent.tokenless[0]?.path,
      recent.tokenless[0]?.sender,
      recent.stale[0]?.scope,
      recent.stale[0]?.token,
    ],
    [618_617_818, 616_838_801, 930_417_655, 574_153_157],
  )
})
