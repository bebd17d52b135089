import assert from 'node:assert/strict'
import { test } from 'node:test'
import { loadConfig } from '../../../src/config/config.ts'
import {
  differingSettings,
  fencingSettingsOf,
} from '../../../src/explain/routes/fencing-settings.ts'

const JOBS = { path: '/jobs/{job}/**', methods: ['PUT', 'POST'], allow: [';', '%'] }
const NAMED = { path: '/**', declare: ['a'] }

function configOf(changes: object = {}, observe = false) {
  const text = JSON.stringify({ upstream: { url: 'http://a' }, routes: [JOBS, NAMED], ...changes })
  const loaded = loadConfig({ env: {}, flags: { observe }, file: 'fencing.json', text })
  assert.ok(loaded.ok, text)
  return loaded.config
}

const differences = (changes: object, observe = false) =>
  differingSettings(
    fencingSettingsOf(configOf(), 0).digests,
    fencingSettingsOf(configOf(changes, observe), 0).digests,
  ).join()

const jobs = (changes: object) => ({ routes: [{ ...JOBS, ...changes }, NAMED] })
const named = (changes: object) => ({ routes: [JOBS, { ...NAMED, ...changes }] })

test('each setting that decides whether and where a write is fenced is named if it differs', () => {
  const cases: [string, object][] = [
    ['routes', { routes: [JOBS] }],
    ['routes', { routes: [NAMED, JOBS] }],
    ['routes', jobs({ path: '/jobs/{job:int}/**' })],
    ['routes.segments', jobs({ segments: { job: '[a-z]+' } })],
    ['routes.methods', jobs({ methods: ['PUT'] })],
    ['routes.scope', jobs({ scope: '/tasks/{job}' })],
    ['routes.missingToken', jobs({ missingToken: 'pass' })],
    ['routes.repeat', jobs({ repeat: 'once' })],
    ['routes.mode', jobs({ mode: 'observe' })],
    ['routes.paths', jobs({ paths: 'literal' })],
    ['routes.caseInsensitive', jobs({ caseInsensitive: true })],
    ['routes.allow', jobs({ allow: [] })],
    ['routes.declare', named({ declare: ['a', 'b'] })],
    ['routes.missingScope', named({ missingScope: 'pass' })],
    ['token.header', { token: { header: 'X-Token' } }],
    ['token.max', { token: { max: 1000 } }],
    ['unmatchedWrites', { unmatchedWrites: 'pass' }],
    ['leases', { leases: {} }],
    ['clients', { clients: [{ name: 'a', keyFile: '/a', scopes: ['/'] }] }],
  ]
  for (const [name, changes] of cases) assert.equal(differences(changes), name)
  assert.equal(differences({}, true), 'routes.mode,unmatchedWrites')
})

test('addresses, files, times and other spellings may differ', () => {
  const cases = [
    { listen: '127.0.0.1:1', admin: '127.0.0.1:2', data: '/x', log: { level: 'debug' } },
    { upstream: { url: 'http://b', host: 'c', responseTimeout: '5m' }, fence: { settle: '5m' } },
    { token: { header: 'fencing-token' } },
    jobs({ methods: ['post', 'put'], allow: ['%', ';'], scope: '/jobs/{job}', paths: 'strict' }),
    named({ missingScope: 'reject', settle: '1m', staleStatus: 412 }),
  ]
  for (const changes of cases) assert.equal(differences(changes), '', JSON.stringify(changes))
})

test('a setting that only one release knows is not compared', () => {
  assert.deepEqual(differingSettings({ a: '1', b: '2' }, { a: '1', c: '3' }), [])
})

test('only a reload that changes these settings counts as a change', () => {
  const first = fencingSettingsOf(configOf(), 1)
  assert.equal(fencingSettingsOf(configOf({ log: { access: true } }), 2, first), first)
  const { since, isReloaded } = fencingSettingsOf(configOf({ routes: [JOBS] }), 3, first)
  assert.deepEqual([first.isReloaded, since, isReloaded], [false, 3, true])
})
