/** What `status` says although no finding needs action: what is not fenced, and what has just gone wrong. */
import assert from 'node:assert/strict'
import { describe, test } from 'node:test'
import { situationOf } from '../../../src/explain/scope/situation.ts'
import { urgencyOf } from '../../../src/explain/scope/urgency.ts'
import { until } from '../../support/poll.ts'
import { HOUR, JOBS, MINUTE, stage, type Stage } from '../../support/explain/stage.ts'

const WRITE = 'PUT /jobs/17/state'

/** The short form, which must need no action. */
async function statusOf(it: Stage): Promise<string> {
  const { code, text } = await it.run('status')
  assert.equal(code, 0, text)
  return text
}

describe('the sentence about GET', () => {
  const GET = /A GET is compared only if/

  test('leaves the short status once a write has worked, also across a restart', async (t) => {
    const it = await stage(t)
    await it.send(WRITE)
    assert.match((await it.run('status')).text, GET)
    await it.send(WRITE, 42)
    assert.doesNotMatch((await it.run('status')).text, GET)
    await it.restart()
    assert.doesNotMatch((await it.run('status')).text, GET)
  })

  test('is in the full status until a route fences GET', async (t) => {
    const it = await stage(t)
    const full = async () => (await it.run('status --verbose')).text
    await it.send(WRITE, 42)
    assert.match(await full(), GET)
    const listing = (mode: string) => ({
      routes: [{ path: JOBS }, { path: '/jobs/{job:int}/undeploy', methods: ['get'], mode }],
    })
    await it.reload(listing('pass'))
    assert.match(await full(), GET)
    await it.restart(listing('enforce'))
    assert.doesNotMatch(await full(), GET)
  })

  test('comes with the advice to enforce', async (t) => {
    const it = await stage(t, {}, { observe: true })
    await it.send(WRITE, 42)
    assert.match(await statusOf(it), /A GET is compared only if[^]*without --observe/)
  })
})

test('a new store is news until a write has worked, and in the full status for 26 hours', async (t) => {
  const NEW = /It created a new store/
  const it = await stage(t, { store: { create: 'always' } })
  assert.match((await it.run('status')).text, NEW)
  await it.send(WRITE, 42)
  assert.doesNotMatch((await it.run('status')).text, NEW)
  assert.match((await it.run('status --verbose')).text, NEW)
  it.pass(27 * HOUR)
  assert.doesNotMatch((await it.run('status --verbose')).text, NEW)
})

test('advice that replaces the routes says to keep their waits, and those that fence GET', async (t) => {
  const undeploy = { path: '/jobs/{job:int}/undeploy', methods: ['GET'] }
  const it = await stage(t, { routes: [{ path: JOBS }, undeploy] })
  await it.send('POST /import', 42)
  const replacing = async () =>
    (await it.run('status --verbose')).text.match(/.*replace the routes in.*/g) ?? assert.fail()
  for (const step of await replacing()) assert.match(step, /keep each route that lists GET/)
  for (const step of await replacing()) assert.match(step, /any settle and settleAfter/)
  await it.restart({})
  await it.send('POST /import', 42)
  for (const step of await replacing()) assert.doesNotMatch(step, /GET/)
})

test('with the defaults, the wait behind a hung write is a warning until its timeout', async (t) => {
  const it = await stage(t)
  await it.send(WRITE, 41)
  const hung = it.send('PUT /jobs/17/hang', 41)
  await until(() => it.api.seen.length === 2)
  const waiting = it.send(WRITE, 42)
  await until(async () => (await it.overview()).busy[0]?.waits.length === 1)
  const {
    busy: [view = assert.fail()],
    settings,
    now,
  } = await it.overview()
  it.api.seen[1]?.res.end()
  await Promise.all([hung, waiting])
  const after = (seconds: number) =>
    urgencyOf(situationOf(view, settings, Date.parse(now) + seconds * 1_000))
  assert.equal(after(1), 'soon')
  for (const seconds of [12, 32, 37, 59]) assert.equal(after(seconds), 'waiting', `${seconds} s`)
})

describe("the API's last failure", () => {
  const FAILED = /^At least one write has failed at the API\. A write to /

  test('begins the headline until a write on its route works, for at most 26 hours', async (t) => {
    const it = await stage(t, { routes: [{ path: JOBS }, { path: '/other' }] })
    await it.send(WRITE, 42)
    await it.repeat(4, 'PUT /jobs/17/status500', 42)
    it.pass(25 * HOUR)
    await it.send('PUT /other', 42)
    const text = await statusOf(it)
    assert.match(text, FAILED)
    assert.match(text, /25 h ago, and none has worked there since\.[^]*- Check the log of the API/)
    await it.expect()
    it.pass(HOUR)
    assert.match(await statusOf(it), /^All is well/)
  })

  test('is in the headline for five minutes, if other writes work', async (t) => {
    const it = await stage(t)
    for (let i = 0; i < 6; i++) {
      await it.send('PUT /jobs/3/status500', 42)
      await it.repeat(2, WRITE, 42)
    }
    it.pass(4 * MINUTE)
    const text = await statusOf(it)
    assert.match(text, /^Writes pass, but at least one has failed at the API\./)
    assert.match(text, /got 500 from the API 4 min 2 s ago\./)
    it.pass(MINUTE)
    assert.match(await statusOf(it), /^All is well/)
  })

  test('is stated beside refusals, and only once if it was a timeout', async (t) => {
    const it = await stage(t, { upstream: { responseTimeout: '1s' } })
    await it.send(WRITE, 42)
    await it.send('PUT /jobs/1/hang', 1)
    await it.reload({})
    assert.doesNotMatch(await statusOf(it), /5xx|got 500/)
    await it.send('PUT /jobs/2/status500', 1)
    await it.send(WRITE)
    const text = await statusOf(it)
    assert.match(text, FAILED)
    assert.match(
      text,
      /since\. That was in "\/jobs\/2"\. In the last 26 hours, 1 write was refused.* timed out /,
    )
    assert.match(text, /What to do\n {2}- Check the log of the API\.\n.*sends no token/s)
    await it.send(WRITE, 42)
    assert.match(await statusOf(it), /^Writes pass, but 1 was refused.* timed out .* got 500/)
  })
})

test('with routes from a flag, the remedy for the wait after a 202 names fence.settle', async (t) => {
  const it = await stage(t, { routes: undefined }, { scope: [JOBS] })
  await it.send('PUT /jobs/17/status202', 42)
  assert.match(
    (await it.run('status')).text,
    /[Ss]et fence\.settle to .* fence\.noSettleAfter if every 202 is final/,
  )
})
