/** What `status` and `show` say about a mark that shuts the owners out. */
import assert from 'node:assert/strict'
import { execFile } from 'node:child_process'
import { copyFile } from 'node:fs/promises'
import { promisify } from 'node:util'
import { test, type TestContext } from 'node:test'
import Database from 'better-sqlite3'
import { retain } from '../../../src/base/sqlite-objects.ts'
import { SCHEMA_VERSION } from '../../../src/stores/sqlite/format.ts'
import { groupScopes } from '../../../src/explain/scope/summary.ts'
import { CLI } from '../../support/built.ts'
import { HOUR, stage, type Stage } from '../../support/explain/stage.ts'

const OBSERVE = { observe: true }
const TIMESTAMP = 1_798_400_000

const BLAME = /late write|stale writes were let through|old owner|did not notice/i
const ENFORCE = /without --observe|mode: enforce/

async function send(it: Stage, tokens: readonly (number | string)[], job = 17) {
  for (const token of tokens)
    await it.send(`PUT /jobs/${job}/state`, token, token === TIMESTAMP ? '10.0.0.9' : '10.0.0.1')
}

async function withWrongMark(t: TestContext) {
  const it = await stage(t, {}, OBSERVE)
  await send(it, [41, TIMESTAMP, 42, 43, 44, 45, 46, 47])
  return it
}

async function assertOnlyTheMarkIsBlamed(it: Stage) {
  await it.expect('action mark_too_high', 'warning not_enforcing')
  for (const line of ['status --verbose', 'show /jobs/17']) {
    const { text } = await it.run(line)
    assert.match(text, /mark seems too high[^]*fencing-proxy reset .*--yes \/jobs\/17 TOKEN/)
    assert.doesNotMatch(text, BLAME)
    assert.doesNotMatch(text, ENFORCE)
  }
  const groups = groupScopes(await it.overview()).map(({ title }) => title)
  assert.deepEqual(groups, ['Mark too high'])
}

/** Runs the printed command. */
async function reset(it: Stage, token: number) {
  const [, printed = ''] =
    /^ +fencing-proxy (reset .*)/m.exec((await it.run('status --verbose')).text) ?? []
  // The staged proxy only claims to have this file.
  const args = printed
    .replace(' --config /etc/fencing.yaml', '')
    .replace('TOKEN', String(token))
    .split(' ')
  // The history orders the reset and the writes by their times, so the command needs the test's clock.
  const clock = () => `--import=data:text/javascript,Date.now=()=>${Date.now()}`
  await it.restart({}, OBSERVE, () =>
    promisify(execFile)(process.execPath, [clock(), CLI, ...args]),
  )
}

test('a wrong mark is found before the switch, and the printed reset ends the finding', async (t) => {
  const it = await withWrongMark(t)
  await assertOnlyTheMarkIsBlamed(it)
  await reset(it, 48)
  await it.expect('warning not_enforcing')
  await send(it, [48, 49])
  const { code, text } = await it.run('status')
  assert.equal(code, 0)
  assert.match(text, ENFORCE)
  assert.doesNotMatch(text + (await it.run('show /jobs/17')).text, BLAME)

  await it.restart({}, {})
  assert.equal((await it.send('PUT /jobs/17/state', 50)).status, 200)
  await it.expect()
})

test('it is still found the next morning, and after a restart that enforces', async (t) => {
  const it = await withWrongMark(t)
  it.pass(20 * HOUR)
  await assertOnlyTheMarkIsBlamed(it)
  await it.restart({}, {})
  await it.expect('action mark_too_high', 'warning nothing_fenced_yet')
  it.pass(7 * HOUR)
  await it.expect('warning nothing_fenced_yet')
})

test('one token far below the mark asks for a look, and adds up with a refused one', async (t) => {
  const it = await stage(t, {}, OBSERVE)
  await send(it, [41, TIMESTAMP, 42])
  assert.match((await it.run('status')).text, /Before you enforce, check the mark of \/jobs\/17/)
  assert.match((await it.run('show /jobs/17')).text, /fencing-proxy reset/)
  await it.restart({}, {})
  await send(it, [43])
  await it.expect('action mark_too_high', 'warning writes_refused', 'warning nothing_fenced_yet')
})

test('a wrong mark is found hours after ever new timestamps', async (t) => {
  const it = await stage(t, {}, OBSERVE)
  await send(it, [TIMESTAMP, 42, TIMESTAMP + 1, 43, TIMESTAMP + 2])
  it.pass(2 * HOUR)
  await assertOnlyTheMarkIsBlamed(it)
})

test('writes that were late under any mark are still reported, also after the reset', async (t) => {
  const it = await stage(t, {}, OBSERVE)
  await send(it, [5, 4], 18)
  await send(it, [41, 40, TIMESTAMP, 42, 43, 44, 42])
  const countLate = async () => {
    const { findings } = await it.overview()
    const late = findings.find(({ kind }) => kind === 'stale_forwarded')
    return late !== undefined && 'count' in late ? late.count : 0
  }
  // The history has merged both writes with the token 42.
  assert.equal(await countLate(), 4)
  await reset(it, 48)
  await send(it, [48, 47])
  assert.equal(await countLate(), 5)
})

test('with more wrong marks than are examined at once, a reset reveals the next', async (t) => {
  const it = await stage(t, {}, OBSERVE)
  for (let job = 1; job <= 11; job++) await send(it, [TIMESTAMP, 42, 43], job)
  await it.expect('action mark_too_high', 'warning not_enforcing')
  await reset(it, 44)
  assert.equal((await it.overview()).busy.length, 10)
})

test('a mark that was raised by hand would lock the owner out', async (t) => {
  const it = await stage(t, {}, OBSERVE)
  await send(it, [41])
  assert.equal((await it.run('raise /jobs/17 100')).code, 0)
  await send(it, [41])
  await it.expect('action locked_out', 'action stale_forwarded', 'warning not_enforcing')
  const { text } = await it.run('status')
  assert.match(text, /^Enforcing would let nobody write to one scope/)
  assert.doesNotMatch(text, ENFORCE)
  assert.match((await it.run('show /jobs/17')).text, /Let 10.0.0.1 lock again, for a newer token/)
  await send(it, [100])
  await it.expect('action stale_forwarded', 'warning not_enforcing')
})

/** In each of ten scopes, a new owner takes over, and the former owner writes two hours later. */
async function writeLate(it: Stage, token: number) {
  const jobs = Array.from({ length: 10 }, (_, i) => i + 1)
  for (const job of jobs) await send(it, [token, token + 50], job)
  it.pass(2 * HOUR)
  for (const job of jobs) await send(it, [token, token + 50], job)
}

test('a nightly job under a high mark is found beside ten scopes with late writes, which need no action', async (t) => {
  const it = await stage(t)
  await send(it, [400])
  for (let night = 1; night <= 5; night++) {
    it.pass(22 * HOUR)
    await send(it, [night])
    await writeLate(it, 1_000 * night)
    if (night < 3) await it.expect()
  }
  assert.deepEqual((await it.overview()).findings, [
    { kind: 'mark_too_high', severity: 'action', scopes: ['/jobs/17'], isCut: false },
  ])
  assert.match((await it.run('status')).text, /^A mark seems too high/)

  await send(it, ['1.6'])
  await writeLate(it, 6_000)
  await it.expect()
})

test('a nightly job whose counter has gone back by less than half is found, until its refusals expire', async (t) => {
  const it = await stage(t)
  await send(it, [400])
  for (const token of [301, 302, 303]) {
    it.pass(24 * HOUR)
    await send(it, [token])
    await it.repeat(5, 'PUT /jobs/18/state', 1)
  }
  await it.expect('action mark_too_high')
  it.pass(27 * HOUR)
  await it.expect()
})

test('a late write is still reported after a loss has lowered the mark', async (t) => {
  const it = await stage(t, {}, OBSERVE)
  await send(it, [100])
  await it.run(`backup ${it.data}/backup.db`)
  await send(it, [150])
  it.pass(2 * HOUR)
  await send(it, [150, 100])
  // A backup from before 2.0.0 has no marker, and neither has a snapshot.
  retain(new Database(`${it.data}/backup.db`))
    .exec(`PRAGMA user_version = ${SCHEMA_VERSION}`)
    .close()
  await it.restart(undefined, undefined, () =>
    copyFile(`${it.data}/backup.db`, `${it.data}/fence.db`),
  )
  await it.expect(
    'action stale_forwarded',
    'warning settling_after_restart',
    'warning writes_cut_off',
    'warning not_enforcing',
  )
})

for (const { name, newer, hoursAgo } of [
  { name: 'far below its mark', newer: 9_000, hoursAgo: 1 },
  { name: 'of the day before', newer: 4, hoursAgo: 30 },
]) {
  test(`a nightly job's high mark does not hide another scope's late write ${name}`, async (t) => {
    const it = await stage(t, {}, OBSERVE)
    await send(it, [400, 1])
    it.pass(27 * HOUR)
    await send(it, [2])
    await send(it, [3, newer, 3], 18)
    it.pass(hoursAgo * HOUR)
    await send(it, [3])
    await it.expect('action mark_too_high', 'action stale_forwarded', 'warning not_enforcing')
  })
}
