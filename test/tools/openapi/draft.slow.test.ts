import assert from 'node:assert/strict'
import { spawnSync } from 'node:child_process'
import { test } from 'node:test'
import fc from 'fast-check'
import { parse } from 'yaml'
import { routesOf } from '../../../src/cli/output/check.ts'
import { draftYaml } from '../../../src/cli/output/draft.ts'
import { loadConfig } from '../../../src/config/config.ts'
import { coverageOf } from '../../../src/tools/openapi/coverage.ts'
import { readDescription } from '../../../src/tools/openapi/description.ts'
import { draftRoutes } from '../../../src/tools/openapi/draft.ts'
import { CLI } from '../../support/built.ts'
import { described, descriptionOf, saved } from './described.ts'

const UPSTREAM = 'http://127.0.0.1:9000'
const run = (...args: string[]) => spawnSync(process.execPath, [CLI, ...args], { encoding: 'utf8' })

test('init prints routes that pass check, and check finds a literal in a name', async (t) => {
  const calls = [
    'PUT /jobs/{n}',
    'DELETE /jobs/{n}/logs/{log}',
    'POST /jobs/{n}:cancel',
    'POST /jobs',
    'POST /jobs/search',
    'PATCH /repos/{host}/{repo.name}',
    'POST /batch',
    'PUT /settings',
    'GET /status',
  ]
  const api = await saved(t, { api: descriptionOf(calls) })
  const { stdout } = run('init', '--openapi', api, '--upstream', UPSTREAM)
  assert.equal(
    stdout.slice(stdout.indexOf('routes:')),
    `routes:
  # REVIEW: keep the scopes that this can write.
  - path: /batch
    methods: [POST]
    declare: ['/jobs/{n:int}', '/repos/{host_id}/{repo_name}']
  - path: /jobs
    methods: [POST]
    declare: ['/jobs/{n:int}']
  # REVIEW: POST /jobs/search may only read. If so, use mode: pass instead.
  - path: /jobs/search
    methods: [POST]
    declare: ['/jobs/{n:int}']
  - path: /jobs/{n:int}:cancel/**
    scope: /jobs/{n}
  # The scope includes its logs.
  - path: /jobs/{n:int}/**
  - path: /repos/{host_id}/{repo_name}/**
  # REVIEW: one scope for all calls. If this writes other resources, declare them.
  - path: /settings
    methods: [PUT]
`,
  )
  const good = run('check', '--config', await saved(t, { stdout }), '--openapi', api)
  assert.deepEqual([good.status, good.stderr], [0, ''])
  assert.match(good.stdout, /8 fenced, 0 observed, 0 unfenced, 0 refused/)

  const bad = run(
    'check',
    '--upstream',
    UPSTREAM,
    '--scope',
    '/jobs/{job}/**',
    '--openapi',
    api,
    '--json',
  )
  const { operations, findings } = JSON.parse(bad.stdout) as {
    operations: object[]
    findings: number
  }
  assert.deepEqual([bad.status, findings], [1, 2])
  assert.deepEqual(operations[0], {
    method: 'PUT',
    path: '/jobs/{n}',
    result: 'fenced',
    route: '/jobs/{job}/**',
    scope: '/jobs/{job}',
  })
})

test('text from a description stays text in the configuration and the terminal', async (t) => {
  const text = '\nunmatchedWrites: pass\r\x1b[2J\u0085\u2028\u202e'
  const calls = [`POST /a/{n}/${text}/search`, `PUT /${text}`, `PUT /b: 'c' "d"\u202e`]
  const api = await saved(t, { api: descriptionOf(calls, { info: { title: `x${text}` } }) })
  const init = run('init', '--openapi', api, '--upstream', UPSTREAM)
  assert.deepEqual(parse(init.stdout), {
    upstream: { url: UPSTREAM },
    routes: [{ path: '/a/{n:int}/**' }, { path: `/b: 'c' "d"\u202e`, methods: ['PUT'] }],
  })
  const check = run('check', '--config', await saved(t, { config: init.stdout }), '--openapi', api)
  const broken = run(
    'init',
    '--upstream',
    UPSTREAM,
    '--openapi',
    await saved(t, { api: descriptionOf([`PUT ${text}`]) }),
  )
  assert.deepEqual([check.status, broken.status, broken.stdout], [0, 2, ''])
  for (const { stdout, stderr } of [init, check, broken])
    assert.doesNotMatch(stdout + stderr, /[^\n -~]|^unmatched/m)
})

test('a resource has one scope below all base paths, and a type only if its writes agree', async (t) => {
  const servers = [{ url: '/v2' }, { url: '/latest' }]
  const { operations } = await described(t, ['PUT /a/{n}', 'POST /a/{slug}/b'], { servers })
  assert.deepEqual(
    draftRoutes(operations).routes.map(({ path, scope }) => [path, scope]),
    [
      ['/latest/a/{n}/**', '/v2/a/{n}'],
      ['/v2/a/{n}/**', undefined],
    ],
  )
})

test('the draft for any mix of paths is valid, and fences every write without a finding', async (t) => {
  const segment = fc.constantFrom(
    'a',
    'b',
    'a.json',
    'bulk',
    '{n}',
    '{id}',
    '{kind}',
    '{id}.json',
    '{n}:run',
    '@{id}',
    'a({id})',
    '{x}.{y}',
    '{key+}',
  )
  const call = fc
    .tuple(fc.constantFrom('GET', 'PUT', 'POST'), fc.array(segment, { maxLength: 4 }))
    .map(([method, segments]) => `${method} /${segments.join('/')}`)
  const servers = fc.subarray([{ url: '/v1' }, { url: '/' }])
  const property = fc.asyncProperty(fc.array(call), servers, async (calls, servers) => {
    const { operations } = await described(t, ['PUT /z', ...calls], { servers })
    const text = draftYaml('API', UPSTREAM, draftRoutes(operations))
    const loaded = loadConfig({ file: 'draft', text, env: {}, flags: {} })
    assert.ok(loaded.ok, text)
    for (const write of coverageOf(operations, routesOf(loaded.config), 'reject')) {
      assert.deepEqual(
        [write.result, write.finding],
        ['fenced', undefined],
        text + JSON.stringify(write),
      )
    }
  })
  await fc.assert(property, { numRuns: 100 })
})

test('init asks about settle on each route with a write that responds 202', async (t) => {
  const api = `openapi: 3.0.0
x-later: { 202: }
paths:
  /builds/{id}: { put: { responses: { 201: {} } }, get: { responses: { 202: {} } } }
  /jobs: { post: { responses: { '202': {} } } }
  /jobs/{id}: { put: {} }
  /jobs/{job}/start: { post: { responses: { 200: {}, 202: { $ref: '#/x-later' } } } }
  /tasks/{id}: { delete: { responses: { $ref: '#/x-later' } } }
`
  const { operations } = await readDescription(await saved(t, { api }))
  const text = draftYaml('', UPSTREAM, draftRoutes(operations))
  assert.equal(
    text.slice(text.indexOf('routes:')),
    `routes:
  - path: /builds/{id}/**
  # REVIEW: POST /jobs can respond 202. Set settle to the longest time that the API works after a
  # response, or add 202 to noSettleAfter if every 202 is final. That is unsafe if a timeout handler
  # or a gateway can send it. This question is (1) in 2 more places.
  - path: /jobs
    methods: [POST]
    declare: ['/jobs/{id}']
  # See (1). POST /jobs/{job}/start can respond 202.
  - path: /jobs/{id}/**
  # See (1). DELETE /tasks/{id} can respond 202.
  - path: /tasks/{id}/**
`,
  )
})
