import assert from 'node:assert/strict'
import { test } from 'node:test'
import { MAX_ROUTES } from '../../src/config/routes.ts'
import { suggestRoutes } from '../../src/routing/suggest/suggest.ts'
import type { UnroutedWrite } from '../../src/routing/suggest/writes.ts'
import { ALL, load, paste, UUID } from './paste.ts'

const JOBS = "{ path: '/jobs/{id:int}/**' }"

/** Reads `PUT /a, POST /b`. GET stands for an upgrade. */
function parseWrites(text: string): UnroutedWrite[] {
  return text.split(', ').map((line) => {
    const [method = '', path = ''] = line.split(' ')
    return { method, path, isUpgrade: method === 'GET' }
  })
}

const NEW: Record<string, [writes: string, ...routes: string[]]> = {
  'the tutorial': ['PUT /jobs/17/state, POST /jobs/17/result', JOBS],
  'two collections': [
    `PUT /api/v1/jobs/17, DELETE /api/v1/orders/${UUID}/items/3`,
    "{ path: '/api/v1/jobs/{id:int}/**' }",
    "{ path: '/api/v1/orders/{id:uuid}/**' }",
  ],
  'an npm registry': [
    'PUT /@org%2fui, PUT /left-pad, PUT /-/package/@org%2fui/dist-tags/next, DELETE /@org/ui/-/ui-1.0.0.tgz/-rev/3-a1',
    ALL,
  ],
  'an image registry': [
    `POST /v2/app/blobs/uploads/, PATCH /v2/app/blobs/uploads/${UUID}, PUT /v2/app/manifests/17`,
    ALL,
  ],
  WebDAV: [
    'MKCOL /files/17/, PUT /files/17/a%20b.txt, MOVE /files/17/a, LOCK /files/17/a, PROPFIND /files/',
    "{ path: '/**', methods: [PROPFIND], mode: pass }",
    ALL,
  ],
  CouchDB: ['PUT /jobs/17, POST /jobs/_bulk_docs, DELETE /jobs/_index/_design%2Fa/json/a', ALL],
  S3: ['PUT /reports/2024/01.csv, PUT /reports/2024/a//100%25, POST /reports/2024/big.tar', ALL],
  ClickHouse: ['POST /', ALL],
  InfluxDB: ['POST /write, POST /query, POST /api/v2/write, POST /api/v2/delete', ALL],
  Elasticsearch: ['PUT /products/_doc/1, POST /products/_update/1, POST /_bulk', ALL],
  'git over HTTP': ['POST /team/app.git/git-receive-pack, POST /team/app/git-upload-pack', ALL],
  Rails: ['PUT /issues/17.json, PATCH /issues/17', ALL],
  GraphQL: ['POST /graphql, GET /graphql', ALL],
  'a WebSocket of a job': ['GET /jobs/17/events, PUT /jobs/17', JOBS],
  'a WebSocket without an id': ['GET /socket.io/', ALL],
  'ids that the server makes up': [`PATCH /uploads/${UUID}, DELETE /session/17, PUT /tasks/3`, ALL],
  'a collection that creates its members': ['POST /jobs, PUT /jobs/17', ALL],
  'two spellings of a collection': ['PUT /jobs/17, PUT /Jobs/17', ALL],
  'two spellings of an id': ['PUT /jobs/17, PUT /jobs/017', ALL],
  'two versions of an API': ['PUT /v1/jobs/17, PUT /v2/jobs/17', ALL],
  'two paths to one resource': ['PUT /jobs/17/steps/3, PUT /steps/3', ALL],
  'a collection beside other writes': [
    'PUT /jobs/17, POST /login, POST /hooks/mail',
    JOBS,
    "{ path: '/hooks/**', scope: '/' }",
    "{ path: '/login/**', scope: '/' }",
  ],
  'too many collections': [Array.from('abcdefg', (name) => `PUT /${name}/1`).join(', '), ALL],
  'syntax in a path': ["PUT /jobs/17, PUT /a',mode:pass/1, PUT /%7Bid%7D/1, PUT /:id/1", ALL],
}
for (const [name, [writes, ...routes]] of Object.entries(NEW)) {
  test(`suggests routes for ${name}`, () => {
    const { lines, unroutable, nested } = paste(parseWrites(writes))
    assert.deepEqual({ lines, unroutable, nested }, { lines: routes, unroutable: [], nested: [] })
  })
}

const ADDED: Record<string, [existing: string, writes: string, ...routes: string[]]> = {
  'another method': [
    "{ path: '/jobs/{job:int}/state', methods: [PUT], scope: 'job-{job}' }",
    'DELETE /jobs/17, POST /jobs/17/result',
    "{ path: '/jobs/{job:int}/**', scope: 'job-{job}' }",
  ],
  'a path without its format': [
    "{ path: '/issues/{n:int}.json', scope: '/issues/{n}' }",
    'PUT /issues/17',
    "{ path: '/issues/{n:int}/**', scope: '/issues/{n}' }",
  ],
  'a restricted name': [
    "{ path: '/café/{n}', segments: { n: '[a-z'']+' }, caseInsensitive: true }",
    'PUT /caf%C3%A9/a/b',
    `{ path: "/caf\\u00e9/{n}/**", scope: "/caf\\u00e9/{n}", segments: { 'n': '[a-z'']+' }, caseInsensitive: true }`,
  ],
  'the parent of its scopes': [
    JOBS,
    'POST /jobs',
    "{ path: '/jobs', methods: [POST], scope: '/' }",
  ],
  'an encoded slash': [JOBS, 'PUT /@org%2fui', ALL],
}
for (const [name, [existing, writes, ...routes]] of Object.entries(ADDED)) {
  test(`beside a configured route, suggests routes for ${name}`, () => {
    const { lines, unroutable, nested } = paste(parseWrites(writes), [existing])
    assert.deepEqual({ lines, unroutable, nested }, { lines: routes, unroutable: [], nested: [] })
  })
}

test('gives the kind of each route, and a scope', () => {
  const { routes } = paste(parseWrites('POST /login, PUT /jobs/17/state, REPORT /jobs'))
  assert.deepEqual(
    routes.map(({ kind, scope }) => `${kind} ${scope}`),
    ['pass undefined', 'narrow /jobs/17', 'wide /'],
  )
})

test('a write that no route accepts has its reason, and changes no suggestion', () => {
  const { lines, unroutable } = paste(parseWrites('PUT /jobs/17, PUT /jobs/../etc'))
  assert.deepEqual(lines, [JOBS])
  assert.match(unroutable[0]?.detail ?? '', /read as "\." or "\.\."/)
})

test('suggests no second scope for a resource that is fenced already', () => {
  const { lines, unroutable } = paste(parseWrites('PUT /Jobs/17, DELETE /jobs'), [JOBS])
  assert.deepEqual(lines, [])
  assert.match(unroutable[0]?.detail ?? '', /may fence the same resource/)
  assert.match(unroutable[1]?.detail ?? '', /may delete resources/)
})

test('does not extend a route over the scopes below it', () => {
  const existing = [
    "{ path: '/jobs/{id:int}', methods: [PUT] }",
    '{ path: /jobs, methods: [POST] }',
  ]
  assert.deepEqual(paste(parseWrites('PUT /jobs, DELETE /jobs/17'), existing).lines, [
    "{ path: '/jobs/{id:int}/**', scope: '/jobs/{id}' }",
  ])
})

test('suggests no more routes than a configuration can have', () => {
  const config = load([JOBS])
  const routes = Array.from({ length: MAX_ROUTES }, () => config.routes).flat()
  const writes = parseWrites('PUT /a/1, PUT /b/1')
  const last = suggestRoutes(writes, { ...config, routes: routes.slice(1) })
  assert.deepEqual(last.routes, [{ kind: 'wide', route: ALL, scope: '/' }])
  const full = suggestRoutes(writes, { ...config, routes })
  assert.deepEqual(full.routes, [])
  assert.match(full.unroutable[0]?.detail ?? '', /more than 20000 routes/)
})
