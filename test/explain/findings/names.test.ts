/** `names_conflict`, and the list of declared names. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { listDeclaredNames } from '../../../src/explain/findings/topics/names.ts'
import { MAX_CONFLICTS } from '../../../src/evidence/records/names.ts'
import { JOBS, Recorded } from '../../evidence/records/recorded.ts'
import { factsOf, iso, play, replicas, restart } from './story.ts'

const ALL = { path: '/**', declare: ['a', 'b', 'job-{n}'] }
const DECLARED = { routes: [ALL] }

/** `line` is a method, a target and its names, such as `PUT /x a b`. */
function change(it: Recorded, line: string): Recorded {
  const [method = '', target = '', ...names] = line.split(' ')
  play(it, '1s')
  for (const name of names) it.recorder.names.count(name, 1, it.now)
  it.recorder.names.compare(method, target, names, it.now)
  return it
}

const conflicts = (it: Recorded, ...others: Recorded[]) =>
  factsOf(it.conclude(...others.map((one) => one.recorder.read())), 'names_conflict', 'path').flat()

test('two changes of one URL without a common name conflict, at one replica or at two', () => {
  for (const [first, pause, second, ...expected] of [
    ['PUT /x a', '25h', 'PATCH /x b', '/x'],
    ['PUT /x a', '26h', 'PATCH /x b'],
    ['PUT /x a', '0s', 'PUT /y b'],
    ['PUT /x a b', '0s', 'PUT /x b'],
    ['PUT /x?1 a', '0s', 'PUT /x?1 b', '/x'],
    ['PUT /x?1 a', '0s', 'PUT /x?2 b'],
    ['POST /x a', '0s', 'DELETE /x b', '/x'],
    ['POST /x a', '0s', 'PUT /x b'],
    ['PUT /x a', '0s', 'POST /x b'],
  ] as const) {
    const it = play(change(new Recorded(DECLARED), first), pause)
    assert.deepEqual(conflicts(change(it, second)), expected, `${first}, ${second}`)
    const [one, other] = replicas(DECLARED)
    play(change(other, first), pause)
    assert.deepEqual(conflicts(change(one, second), other), expected, `${first}, ${second}`)
  }
})

test('a pair of names has one warning, with its last conflict, for 26 hours', () => {
  const it = new Recorded(DECLARED)
  for (const line of ['PUT /x a', 'PUT /x b', 'PUT /y b', 'POST /y a', 'DELETE /y a'])
    change(it, line)
  const [earlier, later] = [iso(it.now - 2_000), iso(it.now)]
  const next = play(restart(it, DECLARED), '25h')
  assert.deepEqual(
    factsOf(next.conclude(), 'names_conflict', 'severity', 'path', 'earlier', 'later'),
    [
      [
        'warning',
        '/y',
        { method: 'PUT', names: ['b'], at: earlier },
        { method: 'DELETE', names: ['a'], at: later },
      ],
    ],
  )
  assert.deepEqual(conflicts(play(next, '1h')), [])
})

test('only the newest conflicts are reported', () => {
  const [one, other] = replicas(DECLARED)
  for (let i = 0; i <= MAX_CONFLICTS; i++) {
    change(one, `PUT /${i} a`)
    change(other, `PUT /${i} job-${i}`)
  }
  const paths = conflicts(one, other)
  assert.deepEqual([paths.length, paths[0]], [MAX_CONFLICTS, `/${MAX_CONFLICTS}`])
})

test('a conflict ends if the routes no longer allow it', () => {
  for (const [routes, ...expected] of [
    [[{ ...ALL, declare: ['a', 'b'] }], '/x'],
    [[{ ...ALL, declare: ['a'] }]],
    [[{ ...ALL, path: '/x' }, ALL]],
    [[{ path: '/x', mode: 'pass' }, ALL]],
    [[{ path: JOBS }]],
  ] as const) {
    const it = change(change(new Recorded(DECLARED), 'PUT /x a job-1'), 'PUT /x b')
    it.reload({ routes })
    assert.deepEqual(conflicts(it), expected, JSON.stringify(routes))
  }
})

test('the names of all replicas are listed, the newest first, as far as a route still declares them', () => {
  const [one, other] = replicas({ routes: [{ path: JOBS }, { path: '/c', declare: ['c'] }, ALL] })
  for (const line of ['PUT /x a', 'PUT /y b', 'PUT /z removed']) change(one, line)
  change(other, 'PUT /x a')
  other.recorder.names.count(undefined, 7, other.now + 1)
  assert.deepEqual(listDeclaredNames(one.evidence(other.recorder.read())), [
    { name: 'a', writes: 2, until: iso(one.now) },
    { name: 'b', writes: 1, until: iso(one.now - 2_000) },
    { name: undefined, writes: 7, until: iso(one.now + 1) },
  ])
  assert.equal(listDeclaredNames(new Recorded().evidence()), undefined)
})
