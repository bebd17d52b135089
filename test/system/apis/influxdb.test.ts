import assert from 'node:assert/strict'
import type { IncomingMessage } from 'node:http'
import { test } from 'node:test'
import { lacking } from '../../support/needs.ts'
import {
  checkReads,
  checkWrites,
  holding,
  READER,
  readSample,
  recipeFor,
  startFence,
  takeOver,
  type Api,
  type Holder,
} from './fenced-api.ts'
import { importSource, type Methods } from './libraries.ts'
import { startInfluxDb } from './servers.ts'

type Influx = Methods<
  | 'query'
  | 'getMeasurements'
  | 'getSeries'
  | 'writePoints'
  | 'writeMeasurement'
  | 'dropSeries'
  | 'dropMeasurement'
  | `${'create' | 'drop'}${'Database' | 'ContinuousQuery' | 'RetentionPolicy'}`
  | 'alterRetentionPolicy'
>

const STATE = 'SHOW DATABASES; SHOW RETENTION POLICIES; SHOW CONTINUOUS QUERIES; SELECT * FROM /.*/'
const POINT = { tags: { host: 'a' }, fields: { value: 2 } }

const hasStatus =
  (status: number) =>
  ({ res }: { res?: IncomingMessage }) =>
    res?.statusCode === status

test('the InfluxDB recipe', { skip: lacking(['/usr/bin/influxd'], 'influxdb') }, async (t) => {
  const upstream = await startInfluxDb(t)
  const sample = readSample('influxdb')
  const fence = await startFence(t, upstream, sample)
  const { connect } = await importSource<{ connect: (holder: Holder, database: string) => Influx }>(
    t,
    recipeFor(fence, 'influxdb.mjs'),
  )
  const api: Api<Influx> = {
    fence,
    scopes: ['/databases/metrics'],
    connect: (holder) => connect(holder, 'metrics'),
    state: async () =>
      (await fetch(`${upstream}/query?db=metrics&q=${encodeURIComponent(STATE)}`)).json(),
    refusal: hasStatus(409),
  }

  await checkReads(t, api, /"value":1|\["m"\]/, {
    SELECT: (influx) => influx.query('SELECT * FROM m WHERE time < now() + 1h'),
    'SELECT as POST': (influx) => influx.query('SELECT * FROM m', { method: 'POST' }),
    'a list of statements': (influx) => influx.query(['SHOW DATABASES', 'SELECT * FROM m']),
    getMeasurements: (influx) => influx.getMeasurements(),
    getSeries: (influx) => influx.getSeries(),
  })
  await checkWrites(t, api, {
    writePoints: (influx) =>
      influx.writePoints(['a', 'b'].map((measurement) => ({ measurement, ...POINT }))),
    'SELECT INTO as GET': (influx) => influx.query('SELECT * INTO copy FROM m'),
    'DELETE as GET': (influx) => influx.query('DELETE FROM m'),
    'DELETE as POST': (influx) => influx.query('DELETE FROM copy', { method: 'POST' }),
    dropMeasurement: (influx) => influx.dropMeasurement('a'),
    dropSeries: (influx) => influx.dropSeries({ where: "host = 'a'" }),
    createRetentionPolicy: (influx) =>
      influx.createRetentionPolicy('short', { duration: '1d', replication: 1 }),
    alterRetentionPolicy: (influx) =>
      influx.alterRetentionPolicy('short', { duration: '2d', replication: 1 }),
    dropRetentionPolicy: (influx) => influx.dropRetentionPolicy('short'),
    createContinuousQuery: (influx) =>
      influx.createContinuousQuery(
        'daily',
        'SELECT mean(value) INTO days FROM m GROUP BY time(1d)',
      ),
    dropContinuousQuery: (influx) => influx.dropContinuousQuery('daily'),
    dropDatabase: (influx) => influx.dropDatabase('metrics'),
    createDatabase: (influx) => influx.createDatabase('metrics'),
    writeMeasurement: (influx) => influx.writeMeasurement('m', [POINT]),
  })

  const { stale } = await takeOver(fence, '/databases/metrics')
  const before = await api.state()

  await t.test('points need a token', async () => {
    await assert.rejects(api.connect(READER).writeMeasurement('m', [POINT]), hasStatus(428))
  })

  await t.test('a statement that overrides ?db= does not reach a lost database', async () => {
    const { owner } = await takeOver(fence, '/databases/other')
    await assert.rejects(
      connect(holding(owner, stale), 'other').query('DROP DATABASE metrics'),
      api.refusal,
    )
    assert.deepEqual(await api.state(), before)
  })

  await t.test('without GET in methods, a stale DELETE is refused as a read', async () => {
    await fence.program.reload({
      routes: sample.routes.map((route) => ({ ...route, methods: undefined })),
    })
    await assert.rejects(api.connect(stale).query('DELETE FROM m'), api.refusal)
    assert.deepEqual(await api.state(), before)
  })
})
