import assert from 'node:assert/strict'
import { test } from 'node:test'
import { NIGHTLY_MS } from '../../../src/base/duration.ts'
import {
  DeclaredNames,
  MAX_CONFLICTS,
  MAX_NAMES,
  MAX_URLS,
  STORED_URLS,
} from '../../../src/evidence/records/names.ts'
import { HOUR_MS, LISTED_MS } from '../../../src/evidence/records/types.ts'

const conflictsOf = (names: DeclaredNames) =>
  names.read(0, Infinity)?.conflicts.map(([, { url }]) => url)

function namesInUse(): DeclaredNames {
  const names = new DeclaredNames()
  names.count('quiet', 1, 0)
  return names
}

test('a job that writes many paths, and then deletes one of another job, is found', () => {
  const names = namesInUse()
  let at = 0
  for (let i = 0; i < 200; i++) names.compare('PUT', `/quiet/${i}`, ['quiet'], at++)
  for (let i = 0; i < 3 * MAX_URLS; i++) names.compare('PUT', `/busy/${i}`, ['busy'], at++)
  assert.deepEqual(conflictsOf(names), [])

  const restarted = new DeclaredNames()
  restarted.restore(names.read(0, Infinity) ?? assert.fail())
  for (const sample of [names, restarted]) {
    sample.compare('DELETE', '/quiet/0', ['busy'], at++)
    assert.deepEqual(conflictsOf(sample), ['/quiet/0'])
  }
})

test('a change before the earlier records are read is compared with them', () => {
  const [earlier, later] = [namesInUse(), namesInUse()]
  earlier.compare('PUT', '/a', ['quiet'], 1)
  later.compare('PUT', '/a', ['busy'], 2)
  for (const names of [earlier, later]) names.compare('PUT', '/b', ['quiet'], 3)
  later.restore(earlier.read(0, Infinity) ?? assert.fail())
  assert.deepEqual(conflictsOf(later), ['/a'])
})

test('each change of a URL is compared with the last certain one', () => {
  for (const [changes, expected] of [
    // Each is a method, the hour and the names.
    ['PUT 0 a, PUT 20 a, PUT 40 b', 1],
    ['PUT 0 a, PUT 1 a b, PUT 2 b', 0],
    ['PUT 0 a b, PUT 1 a c, PUT 2 b', 1],
    ['PUT 0 a, POST 1 b, PUT 2 b', 1],
    ['POST 0 a, PUT 1 a, PUT 2 b', 1],
    ['POST 0 a, POST 1 b, DELETE 2 a', 1],
    ['PUT 0 a, PUT 26 b', 0],
    [`PUT 0 a, PUT 1 ${'b'.repeat(1_024)}`, 1],
    [`PUT 0 a, PUT 1 a ${'b'.repeat(1_024)}, PUT 2 c`, 0],
  ] as const) {
    const names = namesInUse()
    for (const change of changes.split(', ')) {
      const [method = '', hour, ...declared] = change.split(' ')
      names.compare(method, '/a', declared, Number(hour) * HOUR_MS)
    }
    assert.equal(conflictsOf(names)?.length, expected, changes)
  }
})

test('the newest conflicts and changes are stored, without queries or long paths', () => {
  const names = namesInUse()
  const urls = Array.from({ length: STORED_URLS + 1 }, (_, i) => `/${i}`)
  for (const [at, url] of urls.entries())
    for (const name of [url, `job ${at % 2}`]) names.compare('PUT', url, [name], at)
  assert.deepEqual(conflictsOf(names), urls.slice(-MAX_CONFLICTS))
  const stored = () => names.read(0, Infinity)?.changes.map(({ url }) => url) ?? []
  assert.deepEqual(stored(), urls.slice(1).reverse())
  names.compare('PUT', `/${'x'.repeat(300)}?key=secret`, ['a'], 1_000)
  assert.match(stored()[0] ?? '', /^\/x{199}\?[\w-]{11}$/)
})

test('the last conflict of two names is kept, also if the earlier records are read after it', () => {
  const [earlier, later] = [namesInUse(), namesInUse()]
  const conflict = (names: DeclaredNames, url: string, other: string) => {
    for (const name of ['a', other]) names.compare('PUT', url, [name], 1)
  }
  conflict(earlier, '/1', 'b')
  conflict(earlier, '/2', 'c')
  conflict(later, '/3', 'b')
  later.restore(earlier.read(0, Infinity) ?? assert.fail())
  assert.deepEqual(conflictsOf(later), ['/2', '/3'])
})

test('a full sample forgets the older half of its URLs', () => {
  const names = namesInUse()
  for (let i = 0; i <= MAX_URLS; i++) names.compare('PUT', `/${i}`, ['busy'], i)
  for (const i of [MAX_URLS / 2 - 1, MAX_URLS / 2])
    names.compare('PUT', `/${i}`, [`other ${i}`], MAX_URLS)
  assert.deepEqual(conflictsOf(names), [`/${MAX_URLS / 2}`])
})

const usesOf = (names: DeclaredNames, now: number, keepMs = Infinity) =>
  names.read(now, keepMs)?.uses.map(({ name = 'others', writes }) => `${writes} ${name}`)

test('a name is listed for eight days after its last write, and no longer than the history', () => {
  for (const keepMs of [Infinity, HOUR_MS]) {
    const names = new DeclaredNames()
    for (const at of [5, 1]) names.count('a', 2, at)
    const end = 5 + Math.min(keepMs, LISTED_MS)
    assert.deepEqual(usesOf(names, end - 1, keepMs), ['4 a'])
    assert.equal(usesOf(names, end, keepMs), undefined)
  }
})

test('further names are counted, and idle ones make room for them after 26 hours', () => {
  const names = new DeclaredNames()
  for (let i = 0; i < MAX_NAMES + 2; i++) names.count(`${i}`, 1, 0)
  names.count('0', 1, 1)
  assert.deepEqual(usesOf(names, 1)?.slice(-2), [`1 ${MAX_NAMES - 1}`, '2 others'])
  assert.deepEqual(usesOf(names, NIGHTLY_MS), ['2 0', `${MAX_NAMES + 1} others`])
  assert.deepEqual(usesOf(names, LISTED_MS), ['2 0'])
})

test('changes and conflicts are kept no longer than the history', () => {
  const names = namesInUse()
  for (const name of ['a', 'b']) names.compare('PUT', '/a', [name], 0)
  names.count('a', 1, HOUR_MS)
  const sizes = (now: number) => {
    const record = names.read(now, HOUR_MS)
    return [record?.changes.length, record?.conflicts.length]
  }
  assert.deepEqual(sizes(HOUR_MS), [1, 1])
  assert.deepEqual(sizes(HOUR_MS + 1), [0, 0])
})
