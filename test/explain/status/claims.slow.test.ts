/** `status` claims only what it knows, and its short form is safe by itself. */
import assert from 'node:assert/strict'
import fs from 'node:fs'
import { syncBuiltinESMExports } from 'node:module'
import { describe, test } from 'node:test'
import { parse } from 'yaml'
import { DiskError } from '../../../src/core/store/store.ts'
import { describeBasis } from '../../../src/explain/status/headline.ts'
import type { Builders } from '../../../src/server/builders.ts'
import { openOrWait } from '../../../src/stores/sqlite/deferred.ts'
import { SqliteStore } from '../../../src/stores/sqlite/sqlite.ts'
import { command } from '../../support/cli/console.ts'
import { acquire, leased } from '../../support/lease/asks.ts'
import { section } from '../../support/docs/pages.ts'
import { until } from '../../support/poll.ts'
import { connect } from '../../support/raw-client.ts'
import { request } from '../../support/request.ts'
import { CALM } from '../../support/explain/fixtures.ts'
import { HOUR, JOBS, stage, type Stage } from '../../support/explain/stage.ts'
import { resume } from './resume.ts'

const WRITE = 'PUT /jobs/17/state'
const BACKUP = { headers: { 'Fencing-Token-Scope': 'backup' } }

/** The short form, which must need no action. */
async function statusOf(it: Stage): Promise<string> {
  const { code, text } = await it.run('status')
  assert.equal(code, 0, text)
  return text
}

describe('the headline', () => {
  test('states the refusals of one host among working ones, for 26 hours', async (t) => {
    const it = await stage(t)
    for (let i = 0; i < 12; i++) {
      await it.send(WRITE, undefined, '10.0.0.3')
      await it.repeat(2, WRITE, 42)
    }
    const text = await statusOf(it)
    assert.match(
      text,
      /^Writes pass, but 12 were refused, the last 2 s ago\. That is for the last 26 hours/,
    )
    assert.match(text, /What to do\n {2}- If 10\.0\.0\.3 still sends no token/)
    await it.expect('note refusals')
    it.pass(26 * HOUR)
    assert.match(await statusOf(it), /^All is well/)
  })

  test('has a remedy for leases of a name that is not declared', async (t) => {
    const it = await stage(t, { routes: undefined, leases: {} }, { declare: ['backup'] })
    for (let i = 0; i < 20; i++) await acquire(it.port, { scope: 'report' })
    const { token } = await leased(it.port, { scope: 'backup' })
    await it.send(WRITE, token, undefined, BACKUP)
    for (const text of [await statusOf(it), (await it.run('status --verbose')).text]) {
      assert.match(
        text,
        /^Writes pass, but 20 lease requests were refused\..* "report" is not allowed/,
      )
      assert.match(text, /What to do\n.*no other name protects, add its name to --declare/)
    }
  })

  test('has the remedy for a missing token beside that for a misspelt name', async (t) => {
    const it = await stage(t, { routes: undefined, leases: {} }, { declare: ['backup'] })
    await acquire(it.port, { scope: 'bakcup' })
    const { token } = await leased(it.port, { scope: 'backup' })
    await it.send(WRITE, undefined, '10.0.0.3')
    await it.send(WRITE, token, undefined, BACKUP)
    const text = await statusOf(it)
    assert.match(text, /If 10\.0\.0\.3 still sends no token/)
    assert.match(text, /If a name is misspelt/)
  })

  test('states the last timeout under a raised limit, also after a restart', async (t) => {
    const it = await stage(t)
    for (const job of [1, 2]) {
      await it.reload({ upstream: { responseTimeout: '1s' } })
      assert.equal((await it.send(`PUT /jobs/${job}/hang`, 1)).status, 504)
      await it.reload({})
      await it.repeat(5, WRITE, 42)
      it.pass(20 * HOUR)
    }
    assert.match(await statusOf(it), /^Writes pass, but at least one has timed out\..* 20 h ago/)
    it.pass(6 * HOUR)
    assert.match(await statusOf(it), /^All is well/)
    await it.restart()
    assert.equal((await it.overview()).routes[0]?.lastTimeoutAt, '2026-03-04T05:14:07.000Z')
  })

  test('states an invalid read, and does not take its time for that of a write', async (t) => {
    const it = await stage(t)
    const sendInvalid = () =>
      it.send('GET /', undefined, undefined, { headers: { Content_Length: '5' } })
    await it.send(WRITE, 42)
    await sendInvalid()
    assert.match(await statusOf(it), /^Writes pass, but an invalid request was refused 1 s ago/)
    await it.send(WRITE)
    await sendInvalid()
    assert.match(await statusOf(it), /^Writes pass, but 1 was refused\. /)
  })

  test('stays calm with a held lease and a look-up that finds no holder', async (t) => {
    const it = await stage(t, { leases: {} })
    const lookUp = await request(it.port, { path: '/_fencing/leases?scope=/jobs/17' })
    assert.equal(lookUp.status, 404)
    await it.send(WRITE, (await leased(it.port, { scope: '/jobs/17' })).token)
    await acquire(it.port, { scope: '/jobs/17' })
    assert.match(await statusOf(it), /^All is well/)
    const refused = it.log.filter(({ event }) => event === 'lease_refused')
    assert.deepEqual(
      refused.map(({ result }) => result),
      ['409'],
    )
    await it.restart()
    assert.match(await statusOf(it), /^All is well.*\n\n/)
  })
})

test('the first lines count the replicas that have answered', () => {
  const replicas = [{ address: 'a:1' }, { address: 'b:1', trouble: 'no response' }]
  assert.equal(
    describeBasis({ ...CALM, replicas }, 'full'),
    '2 of 3 replicas answered. A GET is compared only if it names its scope.',
  )
})

test('the first lines name a new store that has opened late', async (t) => {
  const errors = [new DiskError('the disk is full')]
  const store: Builders['store'] = async (config, events) => {
    assert.ok(config.type === 'sqlite')
    const open = () => {
      const error = errors.shift()
      return error ? Promise.reject(error) : SqliteStore.open({ ...config, create: true }, events)
    }
    return { store: await openOrWait(open, events), created: false, isDeferred: true }
  }
  const it = await stage(t, { store: { create: 'always' } }, {}, { store })
  await until(() => it.log.some(({ event }) => event === 'store_warning'))
  assert.match(describeBasis(await it.overview(), 'short'), /It created a new store at 09:14 UTC/)
})

describe('the short form', () => {
  test('names a lock service that counts again just below the mark', async (t) => {
    const it = await stage(t)
    await it.send(WRITE, 8)
    it.pass(HOUR)
    for (const token of [1, 2, 3]) await it.repeat(5, WRITE, token)
    assert.match((await it.run('status')).text, /has begun to count again.* from now on/)
  })

  test('prints a route for /v2 that keeps the scopes, whatever a scanner sends', async (t) => {
    const it = await stage(t)
    await it.send(WRITE, 51)
    for (const line of ['POST /users/1/x', 'POST /wp-login.php']) await it.send(line)
    await it.repeat(12, 'PUT /v2/jobs/17/state', 51)
    const { text } = await it.run('status')
    const [printed] = /- \{ path.*/.exec(text) ?? assert.fail(text)
    await it.reload({ routes: [{ path: JOBS }, ...(parse(printed) as object[])] })
    assert.equal((await it.send('PUT /v2/jobs/17/state', 50)).status, 409)
    assert.equal((await it.send('PUT /v2/jobs/17/state', 51)).status, 200)
  })

  test('says where the steps are if no route can keep the scopes', async (t) => {
    const it = await stage(t)
    await it.repeat(12, 'POST /import', 51)
    assert.match((await it.run('status')).text, /see "Notes" in status --verbose/)
    const { text } = await it.run('status --verbose')
    assert.match(text, /\nNotes\n.*\n.*first stop the workers[^]*see "Notes"\./)
  })

  for (const observe of [true, false]) {
    test(`keeps a reader that uses POST away from the lock (observe: ${observe})`, async (t) => {
      const it = await stage(
        t,
        { routes: undefined },
        { declare: ['backup'], ...(observe && { observe }) },
      )
      await it.send('POST /admin', 1, undefined, BACKUP)
      await it.repeat(12, 'POST /')
      assert.match((await it.run('status')).text, /only reads.* point it at the API directly/)
    })
  }
})

for (const cure of ['1.13', '48011']) {
  test(`a late write does not revive a high mark that the token ${cure} has cured`, async (t) => {
    const it = await stage(t)
    await it.send(WRITE, 48_010)
    for (let token = 1; token <= 12; token++) await it.send(WRITE, token)
    await it.expect('action mark_too_high', 'warning writes_refused')
    it.pass(HOUR)
    await it.repeat(5, WRITE, cure)
    await it.expect()
    assert.equal((await it.send(WRITE, 12)).status, 409)
    await it.expect()
    for (let token = 13; token <= 20; token++) await it.send(WRITE, token)
    assert.match((await it.run('status')).text, /^A mark seems too high/)
  })
}

for (const isUsed of [true, false]) {
  test(`a late write revives an expired high mark only if it is unused (used: ${isUsed})`, async (t) => {
    const it = await stage(t)
    const isReported = async () => (await it.run('status')).text.includes('A mark seems too high')
    await it.send(WRITE, 48_010)
    for (let token = 1; token <= 12; token++) await it.send(WRITE, token)
    it.pass(27 * HOUR)
    if (isUsed) await it.repeat(5, WRITE, 48_010)
    assert.equal(await isReported(), false)
    await it.send(WRITE, 12)
    assert.equal(await isReported(), !isUsed)
    await it.send(WRITE, 13)
    assert.equal(await isReported(), true, 'a new token shows that the counter is still low')
  })
}

test('the 409 allows for a worker that owns the first token of a generation', async (t) => {
  const it = await stage(t)
  await it.send(WRITE, '2.0')
  assert.match((await it.send(WRITE, '1.5')).body, /a takeover or a recovery/)
})

test('after a resume, the 409 speaks of a newer owner only where there is one', async (t) => {
  const it = await stage(t)
  await it.send(WRITE, 42)
  await resume(it, '1')
  for (const line of [WRITE, 'PUT /jobs/18/state']) {
    const { status, body } = await it.send(line, 43)
    assert.equal(status, 409)
    assert.match(body, /earlier generation/)
    assert.doesNotMatch(body, /newer owner/)
  }
  await it.send(WRITE, '1.44')
  assert.match((await it.send(WRITE, 43)).body, /newer owner/)
})

for (const mode of [0o700, 0o777]) {
  test(`a socket whose mode stays ${mode.toString(8)} is not called missing`, async (t) => {
    const { chmodSync } = fs
    const failing = t.mock.method(fs, 'chmodSync', (file: string, wanted: number) => {
      chmodSync(file, file.endsWith('.sock') ? mode : wanted)
      if (file.endsWith('.sock')) throw Object.assign(new Error('chmod'), { code: 'EINVAL' })
    })
    syncBuiltinESMExports()
    t.after(() => {
      failing.mock.restore()
      syncBuiltinESMExports()
    })
    const it = await stage(t)
    await it.send(WRITE, 42)
    const text = await statusOf(it)
    assert.match(text, /^All is well/)
    assert.equal(text.includes('Other users may be able to open'), mode === 0o777)
  })
}

test('show has the whole request id of an aborted upload, in 80 columns', async (t) => {
  const it = await stage(t, { fence: { buffer: 0 } })
  const id = '0b0e5c1e-7c0a-4f0e-9d53-6a1f6f2f8c11'
  const client = await connect(t, it.port)
  client.socket.write(
    `${WRITE} HTTP/1.1\r\nHost: a\r\nFencing-Token: 1\r\nX-Request-Id: ${id}\r\nContent-Length: 999999\r\n\r\n${'x'.repeat(200_000)}`,
  )
  await until(() => it.api.seen.length > 0)
  client.socket.destroy()
  const show = () => command(['show', '/jobs/17', '--data', it.data], { columns: 80 })
  await until(async () => (await show()).output.includes(id))
})

test('the route in the guide lets another container reload the app', async (t) => {
  const guide = section('docs/deploy/kubernetes.md', 'Routing traffic to the sidecar')
  const [route] = /\{ path.*\}/.exec(guide) ?? assert.fail(guide)
  const it = await stage(t)
  assert.equal((await it.send('POST /-/reload')).status, 403)
  await it.reload({ routes: [parse(route) as object, { path: JOBS }] })
  assert.equal((await it.send('POST /-/reload')).status, 200)
})
