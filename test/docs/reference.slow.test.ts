/** Compares the reference pages with the code. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { parse } from 'yaml'
import { REFUSALS, problemOf, type Problem } from '../../src/http/problems.ts'
import { loadConfig } from '../../src/config/config.ts'
import { STORE_TYPES } from '../../src/config/store.ts'
import { monotonicClock } from '../../src/base/clock.ts'
import { Conditions } from '../../src/model/conditions.ts'
import { createLog } from '../../src/base/log.ts'
import { addGauges, createMetrics } from '../../src/telemetry/metrics.ts'
import { addStoreUsage } from '../../src/telemetry/store-usage.ts'
import { captures, filesIn, PAGES, read, section, tableEntries } from '../support/docs/pages.ts'

const HTTP = 'docs/reference/http-api.md'
const TELEMETRY = 'docs/reference/telemetry.md'
const SETTINGS = tableEntries(read('docs/reference/configuration.md')).filter(
  ([key]) => !key.startsWith('FENCING_'),
)
const MINIMAL = { upstream: { url: 'http://127.0.0.1:9000' }, routes: [{ path: '/jobs/{job}' }] }

const load = (settings: object) =>
  loadConfig({ file: 'fencing.json', text: JSON.stringify(settings), env: {}, flags: {} })

/** The settings at or below `path`. The error for an unknown key lists the valid keys beside it. */
function settingsAt(path: readonly string[], type: string): string[] {
  const settings = path.reduceRight<object>(
    (inner, key) =>
      ['routes', 'clients', 'operators'].includes(key)
        ? { [key]: [inner] }
        : { [key]: key === 'store' ? { type, ...inner } : inner },
    { noSuchKey: 1 },
  )
  const [keys] = captures(JSON.stringify(load(settings)), /known here are ([\w, ]+)/g)
  if (keys === undefined) return [path.join('.').replace(/^(routes|clients|operators)\./, '$1[].')]
  return keys.split(', ').flatMap((key) => settingsAt([...path, key], type))
}

test('the configuration reference lists every setting, and no others', () => {
  const settings = STORE_TYPES.flatMap((type) => settingsAt([], type))
  assert.deepEqual(new Set(SETTINGS.map(([key]) => key)), new Set(settings))
})

test('the configuration reference has the real defaults', () => {
  const effective = [
    { leases: {} },
    { listen: ':80', store: { type: 'postgres' }, fence: { settle: '30s' } },
    {
      listen: ':80',
      store: { type: 'etcd', endpoints: ['http://127.0.0.1:2379'] },
      fence: { settle: '30s' },
    },
  ].map((settings) => {
    const loaded = load({ ...MINIMAL, ...settings })
    assert.ok(loaded.ok)
    return loaded.settings
  })
  const child = (value: unknown, key: string) =>
    (value as Record<string, unknown> | undefined)?.[key]
  for (const [key, cell] of SETTINGS) {
    const [literal] = captures(cell, /^`([^`]+)`$/g)
    if (literal === undefined) continue
    const path = key.replace('[]', '.0').split('.')
    const values = effective.map((settings) => path.reduce(child, settings))
    assert.deepEqual(
      parse(literal),
      values.find((value) => value !== undefined),
      key,
    )
  }
})

test('every sample of routes in the manual is valid', () => {
  const blocks = PAGES.flatMap((page) => captures(read(page), /^```yaml\n(.*?)^```$/gms))
  const samples = blocks.filter((block) => /^routes:/m.test(block))
  assert.ok(samples.length > 0)
  for (const sample of samples)
    assert.ok(load({ ...MINIMAL, ...(parse(sample) as object) }).ok, sample)
})

test('the HTTP reference lists every result with its status', () => {
  const rows = tableEntries(section(HTTP, 'Results of a write'))
  assert.deepEqual(
    new Set(rows.map(([name]) => name)),
    new Set(['accepted', ...Object.keys(REFUSALS)]),
  )
  for (const [result, { status }] of Object.entries(REFUSALS)) {
    assert.equal(rows.find(([name]) => name === result)?.[1], String(status), result)
  }
})

test('the diagram of the states of a write has every result with its status, and no others', () => {
  const states = section('docs/contributing/architecture.md', 'The states of a write')
  const [diagram = ''] = captures(states, /^```\n(.*?)^```$/gms)
  const refusals = Object.entries(REFUSALS).map(([result, { status }]) => `${status} ${result}`)
  assert.deepEqual(
    new Set(captures(diagram, /\b(\d{3} [a-z]+|accepted)/g)),
    new Set(['accepted', ...refusals, '504 unknown', '408 unknown']),
  )
})

test('the other errors in the HTTP reference have their real statuses', () => {
  const rows = tableEntries(section(HTTP, 'Error responses'))
  assert.ok(rows.length > 0)
  for (const [name, status] of rows) {
    assert.equal(Number(status), problemOf(name as Problem, { requestId: '1' }).status, name)
  }
})

test('the telemetry reference lists every metric, and no others', async () => {
  const { registry } = createMetrics(true)
  addGauges(registry, {
    ready: () => true,
    scopes: () => Promise.resolve(0),
    findings: () => Promise.resolve({}),
    blockingWriteAgeMs: () => 0,
    settlingScopes: () => 0,
    leases: { active: () => 0, oldestMs: () => 0 },
  })
  const conditions = new Conditions(createLog('silent', { write: () => undefined }))
  addStoreUsage(registry, () => Promise.resolve(undefined), monotonicClock, conditions)
  const names = (await registry.getMetricsAsJSON()).map(({ name }) => name)
  const listed = tableEntries(section(TELEMETRY, 'Metrics')).map(([name]) =>
    name.replace(/\{.*/, ''),
  )
  assert.deepEqual(new Set(listed), new Set(names.filter((name) => name.startsWith('fencing_'))))
})

test('the telemetry reference lists every log event', () => {
  const listed = new Map(tableEntries(section(TELEMETRY, 'Log events')))
  // History entries have events too, but are not logged.
  const events = filesIn('src', '.ts')
    .filter((file) => !file.includes('/history/'))
    .map((file) => read(file).replace(/history\.note\(\s*\{[^}]*\}/g, ''))
    .flatMap((source) => captures(source, /event: '([a-z_]+)'/g))
  assert.ok(events.includes('started'))
  assert.deepEqual(
    events.filter((event) => !listed.has(event)),
    [],
  )
})
