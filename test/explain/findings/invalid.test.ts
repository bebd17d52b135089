/** `invalid_requests`. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { MAX_INVALID_GROUPS, MAX_OF_SENDER } from '../../../src/evidence/records/invalid.ts'
import { NO_TOKEN, TOKEN, type Recorded } from '../../evidence/records/recorded.ts'
import { after, factsOf, iso, play, replicas, restart } from './story.ts'

function invalid(
  it: Recorded,
  count: number,
  headers = TOKEN,
  sender = 'worker',
  reason = 'bad',
): Recorded {
  for (let i = 0; i < count; i++) play(it, '1s').recorder.recordInvalid({ reason, sender }, headers)
  return it
}

const found = (it: Recorded) => it.conclude().find((one) => one.kind === 'invalid_requests')

test('invalid requests with a token are a warning until a write succeeds, and ten stay one', () => {
  const it = invalid(after('200'), 20, NO_TOKEN)
  assert.deepEqual(it.findings(), ['note invalid_requests'])
  assert.deepEqual(play(invalid(it, 8), '400').findings(), ['warning invalid_requests'])
  assert.deepEqual(play(it, '200').findings(), ['note invalid_requests'])
  assert.deepEqual(invalid(it, 1, TOKEN, 'other').findings(), ['warning invalid_requests'])
  assert.deepEqual(play(it, '200').findings(), ['note invalid_requests'])
  assert.deepEqual(play(invalid(it, 1), '200').findings(), ['warning invalid_requests'])
})

test('a request whose headers could not be read has no token', () => {
  const it = after('200')
  play(it, '1s').recorder.recordInvalid({ reason: 'bad', sender: 'scanner' }, undefined)
  assert.deepEqual(it.findings(), ['note invalid_requests'])
})

test('they are listed for 26 hours, and stay counted', () => {
  const it = restart(play(invalid(after('200'), 10), '25h'))
  assert.deepEqual(it.findings(), ['warning invalid_requests'])
  const earlier = it.recorder.read()
  assert.deepEqual(play(it, '1h').findings(), [])
  invalid(it, 1, NO_TOKEN)
  assert.deepEqual(it.findings(earlier), ['note invalid_requests'])
  assert.deepEqual([found(it)?.count, found(it)?.requests.length], [11, 1])
})

test('the requests of all replicas are merged, those with a token first, and then the most frequent', () => {
  const [one, other] = replicas()
  const start = one.now
  invalid(other, 2, NO_TOKEN, 'rare')
  invalid(one, 1)
  for (const it of [one, other]) invalid(it, 2, NO_TOKEN, 'scanner')
  invalid(one, 1, NO_TOKEN, 'rare')
  const group = (sender: string, count: number, seconds: number) => {
    const until = iso(start + seconds * 1_000)
    return { reason: 'bad', method: undefined, sender, hasToken: sender === 'worker', count, until }
  }
  const findings = one.conclude(other.recorder.read())
  assert.deepEqual(factsOf(findings, 'invalid_requests', 'count', 'since', 'until', 'requests'), [
    [
      8,
      iso(start + 1_000),
      iso(one.now),
      [group('worker', 1, 3), group('scanner', 4, 7), group('rare', 3, 8)],
    ],
  ])
})

test('a flood of invalid requests does not hide those of a worker', () => {
  const it = after('200')
  for (let i = 0; i < MAX_INVALID_GROUPS + 5; i++) {
    invalid(it, 1, NO_TOKEN, `scanner ${i}`)
    invalid(it, 1, TOKEN, 'busy', `reason ${i}`)
  }
  const { count, requests = [] } = found(invalid(it, 2)) ?? {}
  assert.deepEqual(
    [count, requests.length, requests[0]?.sender],
    [2 * (MAX_INVALID_GROUPS + 5) + 2, MAX_INVALID_GROUPS + MAX_OF_SENDER + 1, 'worker'],
  )
})

test('each method has its own group', () => {
  const it = after('200')
  for (const method of ['PUT', 'POST', 'PUT'])
    it.recorder.recordInvalid({ reason: 'bad', method, sender: 'worker' }, TOKEN)
  assert.deepEqual(
    found(it)?.requests.map(({ count, method }) => `${count} ${method}`),
    ['2 PUT', '1 POST'],
  )
})

test('a long reason is cut, and old groups make room for new ones', () => {
  const it = after('200')
  for (let i = 0; i < MAX_OF_SENDER; i++) invalid(it, 1, TOKEN, 'worker', `reason ${i}`)
  invalid(play(it, '26h'), 1, TOKEN, 'worker', 'x'.repeat(1_000))
  assert.deepEqual(
    found(it)?.requests.map(({ reason }) => reason),
    ['x'.repeat(200)],
  )
})
