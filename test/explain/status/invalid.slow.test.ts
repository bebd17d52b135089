/** Requests that are refused before they have a route. */
import assert from 'node:assert/strict'
import { once } from 'node:events'
import { connect } from 'node:net'
import { test } from 'node:test'
import { MAX_INVALID_GROUPS } from '../../../src/evidence/records/invalid.ts'
import { acquire, leased } from '../../support/lease/asks.ts'
import { until } from '../../support/poll.ts'
import { HOUR, stage, type Stage } from '../../support/explain/stage.ts'

async function sendRaw(it: Stage, text: string): Promise<void> {
  it.pass(1_000)
  const socket = connect(it.port, '127.0.0.1').on('error', () => undefined)
  await once(socket.end(text).resume(), 'close')
}

async function findInvalid(it: Stage) {
  return (await it.overview()).findings.find((one) => one.kind === 'invalid_requests')
}

const put = (target: string, headers = '') =>
  `PUT ${target} HTTP/1.1\r\nHost: api\r\n${headers}\r\n`

const UNENCODED = put('/jobs/17/state?city=Köln&key=secret', 'Fencing-Token: 1\r\n')

const OF_SCANNERS = [
  '\x16\x03\x01\x00\x05hello',
  'garbage\r\n\r\n',
  'PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n',
  'CONNECT 127.0.0.1:1 HTTP/1.1\r\nHost: 127.0.0.1:1\r\n\r\n',
  'GET / HTTP/1.1\r\n\r\n',
  put('/leases/secret', 'Expect: secret\r\n'),
  put('/', `Cookie: ${'secret'.repeat(20_000)}\r\n`),
  put('/', 'Transfer-Encoding: gzip, chunked\r\n'),
]

test('status says that invalid requests are refused even while observing', async (t) => {
  const it = await stage(t, {}, { observe: true })
  await it.send('PUT /jobs/17/state', 1)
  await sendRaw(it, UNENCODED)
  await it.expect('warning invalid_requests', 'warning not_enforcing')
  assert.match(
    (await it.run('status')).text,
    /^1 request was refused as invalid.* 1 write was refused, not counting stale/,
  )
  it.assertOutput('invalid')
})

test('one refused request for a lease is listed, although other workers get theirs', async (t) => {
  const it = await stage(t, { leases: true })
  assert.equal((await acquire(it.port, { scope: '/job/17' })).status, 400)
  await leased(it.port, { scope: '/jobs/17' })
  await it.expect('warning nothing_fenced_yet', 'note invalid_requests')
  assert.match((await it.run('status')).text, /1 POST from 127\.0\.0\.1: .* no route allows/)
})

test('a body that cannot be parsed counts as an invalid request', async (t) => {
  const it = await stage(t)
  const head = put('/jobs/17/state', 'Fencing-Token: 1\r\nTransfer-Encoding: chunked\r\n')
  await sendRaw(it, `${head}secret\r\n`)
  const [request] = (await findInvalid(it))?.requests ?? []
  assert.deepEqual([request?.method, request?.hasToken, request?.count], ['PUT', true, 1])
})

test('a request with an invalid head and an invalid body counts once', async (t) => {
  const it = await stage(t)
  await sendRaw(it, put('/jobs/17/state', 'Transfer-Encoding: gzip\r\n'))
  assert.equal((await findInvalid(it))?.count, 1)
})

test('a scanner’s requests are only a note, and are counted across a reload and a restart', async (t) => {
  const it = await stage(t)
  await it.send('PUT /jobs/17/state', 1)
  for (const text of ['', ...OF_SCANNERS]) await sendRaw(it, text)
  await it.expect('note invalid_requests')
  assert.doesNotMatch(JSON.stringify(await it.overview()), /secret/)

  await it.reload({})
  await it.restart()
  await sendRaw(it, 'garbage\r\n\r\n')
  await until(async () => (await findInvalid(it))?.count === OF_SCANNERS.length + 1)
  it.pass(26 * HOUR)
  assert.equal(await findInvalid(it), undefined)
  await sendRaw(it, 'garbage\r\n\r\n')
  const finding = await findInvalid(it)
  assert.deepEqual([finding?.count, finding?.requests.length], [OF_SCANNERS.length + 2, 1])
})

test('a flood of invalid requests does not hide those of a worker', async (t) => {
  const it = await stage(t)
  for (let i = 0; i < MAX_INVALID_GROUPS + 5; i++)
    await sendRaw(it, put('/', `Expect: x\r\nX-Forwarded-For: 10.0.1.${i}\r\n`))
  await sendRaw(it, UNENCODED)
  const finding = await findInvalid(it)
  assert.deepEqual(
    [finding?.count, finding?.requests.length, finding?.requests[0]?.hasToken],
    [MAX_INVALID_GROUPS + 6, MAX_INVALID_GROUPS + 1, true],
  )
})
