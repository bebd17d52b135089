/** What `status` advises on the way from `--declare --observe` to enforcing. */
import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { test, type TestContext } from 'node:test'
import { parse } from 'yaml'
import { stage, type Stage } from '../../support/explain/stage.ts'

const NAMES = ['maintenance', 'backup-{repo}']
const FLAGS = { observe: true, declare: NAMES }
const READER = { path: '/runs/search', methods: ['POST'], mode: 'pass' }

const observe = (t: TestContext) => stage(t, { routes: undefined }, FLAGS)
const status = async (it: Stage) => (await it.run('status --verbose')).text

/** With a name, the write has a token. */
function send(it: Stage, line: string, userAgent: string, name?: string) {
  const headers = { 'User-Agent': userAgent, ...(name && { 'Fencing-Token-Scope': name }) }
  return it.send(line, name && 5, '10.0.0.1', { headers })
}

test('a writer without a token may need no fence, and is never offered a route that passes', async (t) => {
  const it = await observe(t)
  await send(it, 'POST /api/v2/alerts', 'Prometheus/2.42.0')
  const text = await status(it)
  assert.match(text, /never changes data that a lock protects, point it at the API directly/)
  assert.match(text, /"Writers that need no fence"/)
  assert.doesNotMatch(text, /: pass/)
})

test('the commands for names and for paths both add --leases, until a write has had a token', async (t) => {
  const it = await stage(t, { routes: undefined }, { observe: true })
  const restarts = async () => (await status(it)).match(/fencing-proxy serve .*/g) ?? []
  const haveLeases = async () => (await restarts()).map((line) => line.includes(' --leases '))
  await it.send('PUT /jobs/17/state')
  assert.deepEqual(await haveLeases(), [true, true])
  await it.send('PUT /jobs/17/state', 5)
  assert.deepEqual(await haveLeases(), [false, false])
})

test("the manual's file for such a writer lets only its request pass", async (t) => {
  const manual = readFileSync('docs/routes/routes.md', 'utf8')
  const [, file = ''] = /## Writers that need no fence\n.*?```yaml\n(.*?)```/s.exec(manual) ?? []
  const { upstream, ...settings } = parse(file) as { upstream: string }
  assert.match(upstream, /^http:/)
  const it = await stage(t, settings)
  assert.equal((await it.send('POST /api/v2/alerts')).status, 200)
  assert.equal((await it.send('DELETE /api/v2/alerts')).status, 428)
  assert.equal((await it.send('POST /api/v2/silences')).status, 428)
})

test('before the step to enforce, status names the requests that have not come with a token', async (t) => {
  const it = await observe(t)
  await send(it, 'DELETE /api/v2/silence/7', 'amtool')
  await send(it, 'POST /api/v2/alerts', 'Prometheus/2.42.0')
  await it.restart()
  await send(it, 'DELETE /api/v2/silence/8', 'amtool', 'maintenance')
  await send(it, 'POST /api/v2/alerts', 'amtool', 'maintenance')
  await it.restart()
  const text = await status(it)
  assert.match(
    text,
    /- POST \/api\/v2\/alerts \(Prometheus\/2.42.0\) came without a token, and no corrected.*\n.*without --observe/,
  )
  assert.doesNotMatch(text, /Every write after|\(amtool\)/)

  await send(it, 'POST /api/v2/alerts', 'Prometheus/2.42.0', 'maintenance')
  assert.match(await status(it), /would have passed[^]*What to do\n {2}- When every job .*\n.*\n$/)

  await send(it, 'DELETE /api/v2/silence/9', 'amtool')
  assert.match(await status(it), /If 10.0.0.1 \(amtool\) still sends no token/)
})

test('status does not advise to enforce while the API rejects every write with a token', async (t) => {
  const it = await observe(t)
  await send(it, 'POST /runs/create', 'job')
  await send(it, 'POST /runs/status500', 'job', 'maintenance')
  assert.doesNotMatch(await status(it), /--host|without --observe/)
  for (let i = 0; i < 2; i++) await send(it, 'POST /runs/status403', 'job', 'maintenance')
  await it.restart()
  await send(it, 'POST /runs/status403', 'job', 'maintenance')
  const text = await status(it)
  assert.match(text, /4 writes would have passed, but the lowest status of the API was 403/)
  assert.match(text, /set upstream.host to .* such as 127.0.0.1:\d+\. .*--host ADDRESS/)
  assert.doesNotMatch(text, /without --observe/)

  await send(it, 'POST /runs/create', 'job', 'maintenance')
  assert.match(await status(it), /without --observe/)
})

test('after a search with a token, the route for another search still fences tokens', async (t) => {
  const it = await observe(t)
  await send(it, 'POST /runs/search', 'job', 'maintenance')
  await send(it, 'POST /experiments/search', 'reader')
  assert.match(await status(it), /requests that have a token stay fenced/)
})

test('a file with routes gets its names in the file, and keeps those that it has', async (t) => {
  const it = await stage(t, { routes: [READER] }, { observe: true })
  await send(it, 'POST /models/create', 'job')
  assert.doesNotMatch(await status(it), /--declare my-lock/)

  await it.reload({ routes: [READER, { path: '/runs/**', declare: ['train'] }] })
  const text = await status(it)
  assert.match(text, /To fence them, add this at the end.*\n.*'\/\*\*', declare: \['train'\]/)
  assert.doesNotMatch(text, /my-lock|by path/)
})

test('a name that is not allowed may be a typo', async (t) => {
  const it = await observe(t)
  await send(it, 'POST /silences', 'job', 'maintenence')
  assert.match(await status(it), /sends no allowed name.*maintenance and .*--declare.*spelling/)
  await it.restart({ routes: [{ path: '/**', declare: NAMES }] }, { observe: true })
  assert.match(await status(it), /add its name to declare in \/etc\/fencing.yaml.*spelling/)
})

test('bare --observe prints the command of a job for leases and for its own tokens', async (t) => {
  const it = await stage(t, { routes: undefined }, { observe: true })
  await send(it, 'POST /silences', 'job')
  assert.match(await status(it), /my-lock -- COMMAND[^]*my-lock --token TOKEN -- COMMAND/)
})

const COPIED = {
  'declared names': [{ path: '/fast/**', declare: ['maintenance'] }, 'PUT /slow'],
  'the only scope': [{ path: '/fast/**', scope: '/all' }, 'PUT /slow'],
  'another path of a resource': [{ path: '/jobs/{job:int}/state' }, 'PUT /jobs/17/result'],
  'another prefix': [{ path: '/jobs/{job:int}/**' }, 'PUT /v2/jobs/17'],
  'a request that may only read': [{ path: '/jobs/{job:int}/**' }, 'POST /jobs/17/search'],
} as const
for (const [name, [route, line]] of Object.entries(COPIED)) {
  test(`the route suggested for ${name} copies the waits, with a caution about settle`, async (t) => {
    const it = await stage(t, { routes: [route] })
    for (const [waits, copied] of [
      [{}, undefined],
      [{ settle: '2s' }, "settle: '2s'"],
      [{ settleAfter: [200] }, 'settleAfter: [200]'],
    ] as const) {
      await it.reload({ routes: [{ ...route, ...waits }] })
      await it.repeat(10, line, 5)
      await it.send(line)
      for (const command of ['status', 'status --verbose']) {
        const { text } = await it.run(command)
        const steps = text.match(/.*\n +- \{ path.*/g) ?? []
        assert.ok(steps.length > 0, text)
        for (const step of steps) {
          if (copied === undefined) assert.doesNotMatch(step, /settle/)
          else assert.ok(step.includes(copied), step)
          assert.equal(step.includes('Check that the settle below'), 'settle' in waits, step)
        }
      }
    }
  })
}
