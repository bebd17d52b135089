import assert from 'node:assert/strict'
import { test } from 'node:test'
import { readingWord } from '../../../src/model/methods.ts'
import { routesOf } from '../../../src/cli/output/check.ts'
import { MAX_ROUTES } from '../../../src/config/routes.ts'
import { suggestPassing } from '../../../src/explain/suggest/reads.ts'
import { suggestRoutes } from '../../../src/explain/suggest/suggest.ts'
import type { UnroutedWrite } from '../../../src/explain/suggest/writes.ts'
import { ALL, load, paste, UUID } from '../../core/routing/paste.ts'

const JOBS = "{ path: '/jobs/{id:int}/**' }"

/** Reads `PUT /a, POST /b`. GET stands for an upgrade. */
function parseWrites(text: string): UnroutedWrite[] {
  return text.split(', ').map((line) => {
    const [method = '', path = ''] = line.split(' ')
    return { method, path, isUpgrade: method === 'GET' }
  })
}

const NEW: Record<string, [writes: string, ...routes: string[]]> = {
  'a collection of jobs': ['PUT /jobs/17/state, POST /jobs/17/result', JOBS],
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
    ALL,
  ],
  CouchDB: ['PUT /jobs/17, POST /jobs/_bulk_docs, DELETE /jobs/_index/_design%2Fa/json/a', ALL],
  S3: ['PUT /reports/2024/01.csv, PUT /reports/a/100%25, POST /reports/big.tar', ALL],
  ClickHouse: ['POST /', ALL],
  InfluxDB: ['POST /write, POST /query, POST /api/v2/write, POST /api/v2/delete', ALL],
  Elasticsearch: ['PUT /products/_doc/1, POST /products/_update/1, POST /_bulk', ALL],
  'git over HTTP': ['POST /team/app.git/git-receive-pack, POST /team/app/git-upload-pack', ALL],
  Rails: ['PUT /issues/17.json, PATCH /issues/17', ALL],
  GraphQL: ['POST /graphql, GET /graphql', ALL],
  'a WebSocket of a job': ['GET /jobs/17/events, PUT /jobs/17', JOBS],
  'a WebSocket without an id': ['GET /socket.io/', ALL],
  Alertmanager: [`POST /api/v2/silences, DELETE /api/v2/silence/${UUID}`, ALL],
  'a collection that creates its members': ['POST /jobs, PUT /jobs/17', ALL],
  'two spellings of a collection': [
    'PUT /jobs/17, PUT /Jobs/17',
    JOBS,
    "{ path: '/Jobs/{id:int}/**', scope: '/jobs/{id}' }",
  ],
  'two spellings of an id': ['PUT /jobs/17, PUT /jobs/017', ALL],
  'two versions of an API': [
    'PUT /jobs/17, PUT /v2/jobs/17',
    JOBS,
    "{ path: '/v2/jobs/{id:int}/**', scope: '/jobs/{id}' }",
  ],
  'a collection beside other writes': ['PUT /jobs/17, POST /login, POST /hooks/mail', ALL],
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
    "{ path: '/issues/{n:int}/**' }",
  ],
  'a restricted name': [
    "{ path: '/café/{n}', segments: { n: '[a-z'']+' }, caseInsensitive: true }",
    'PUT /caf%C3%A9/a/b',
    `{ path: "/caf\\u00e9/{n}/**", segments: { 'n': '[a-z'']+' }, caseInsensitive: true }`,
  ],
  'another version': [
    JOBS,
    'PUT /v2/jobs/17',
    "{ path: '/v2/jobs/{id:int}/**', scope: '/jobs/{id}' }",
  ],
  'a front controller, with the waits of the route': [
    "{ path: '/jobs/{job:int}/**', settle: 10s }",
    'PUT /index.php/jobs/17',
    "{ path: '/index.php/jobs/{job:int}/**', scope: '/jobs/{job}', settle: '10s' }",
  ],
  'a path without the version': [
    "{ path: '/v2/jobs/{id:int}/**' }",
    'PUT /jobs/17',
    "{ path: '/jobs/{id:int}/**', scope: '/v2/jobs/{id}' }",
  ],
  'another case': [JOBS, 'PUT /Jobs/17', "{ path: '/Jobs/{id:int}/**', scope: '/jobs/{id}' }"],
  'another collection': [JOBS, 'PUT /orders/3', "{ path: '/orders/{id:int}/**' }"],
  'an id beside the only scope': [
    "{ path: '/api/**' }",
    'PUT /jobs/17',
    "{ path: '/**', scope: '/api' }",
  ],
  'an id beside declared scopes': [
    "{ path: '/graphql', declare: ['nightly'], missingToken: pass }",
    'PUT /jobs/17',
    "{ path: '/**', declare: ['nightly'] }",
  ],
}
for (const [name, [existing, writes, ...routes]] of Object.entries(ADDED)) {
  test(`beside a configured route, suggests routes for ${name}`, () => {
    const { lines, unroutable, nested, isReplacement } = paste(parseWrites(writes), [existing])
    assert.equal(isReplacement, false)
    assert.deepEqual({ lines, unroutable, nested }, { lines: routes, unroutable: [], nested: [] })
  })
}

test('gives the kind of each route, a scope, and a pattern if that says the same', () => {
  const { routes } = paste(parseWrites('PUT /jobs/17/state, PUT /v2/jobs/18'))
  assert.deepEqual(
    routes.map(({ kind, scope, pattern }) => `${kind} ${scope} ${pattern}`),
    ['narrow /jobs/17 /jobs/{id:int}/**', 'narrow /jobs/18 undefined'],
  )
})

test('a write that no route accepts has its reason, and changes no suggestion', () => {
  const { lines, unroutable } = paste(parseWrites('PUT /jobs/17, PUT /jobs/../etc'))
  assert.deepEqual(lines, [JOBS])
  assert.match(unroutable[0]?.detail ?? '', /read as "\." or "\.\."/)
})

const REPLACED: Record<string, [writes: string, ...existing: string[]]> = {
  'a write without an id': ['PUT /orders/3, POST /login', JOBS],
  'the parent of the scopes': ['POST /jobs', JOBS],
  'a parent that has an id': ['DELETE /teams/3', "{ path: '/teams/{t:int}/jobs/{j:int}' }"],
  'an id beside scopes without one': ['PUT /jobs/17', '{ path: /a/** }', '{ path: /b/** }'],
}
for (const [name, [writes, ...existing]] of Object.entries(REPLACED)) {
  test(`replaces the routes instead of mixing scopes, for ${name}`, () => {
    const { lines, isReplacement } = paste(parseWrites(writes), existing)
    assert.deepEqual({ lines, isReplacement }, { lines: [ALL], isReplacement: true })
  })
}

test('a route for writes that pass today only observes, unless --observe does that', () => {
  const config = { ...load([JOBS]), unmatchedWrites: 'pass' } as const
  const writes = parseWrites('PUT /orders/3')
  const [passing, byFlag] = [
    config,
    { ...config, observe: { unmatchedWrites: 'reject' } } as const,
  ].map((one) => suggestRoutes(writes, one).routes[0]?.route)
  assert.equal(passing, "{ path: '/orders/{id:int}/**', mode: observe }")
  assert.equal(byFlag, "{ path: '/orders/{id:int}/**' }")
})

test('suggests no more routes than a configuration can have', () => {
  const config = load([JOBS])
  const routes = Array.from({ length: MAX_ROUTES }, () => config.routes).flat()
  const writes = parseWrites('PUT /a/1')
  assert.equal(suggestRoutes(writes, { ...config, routes: routes.slice(1) }).routes.length, 1)
  assert.equal(suggestRoutes(writes, { ...config, routes }).replacement?.route, ALL)
})

test('only a name that says so counts as a read', () => {
  const reading = [
    'runs/search',
    '_search',
    'query?q=a/b',
    'query_range',
    'get-by-name',
    'a.B/ListAll',
    'a:list',
    'find/',
  ]
  const writing = [
    'experiments/create',
    'search/delete',
    'listings',
    'get-or-create',
    'findAndModify',
    '_delete_by_query',
    'a?x=/search',
    'graphql',
    '',
  ]
  const reads = (name: string) => readingWord('POST', `/api/${name}`) !== undefined
  assert.deepEqual([...reading, ...writing].filter(reads), reading)
  assert.equal(readingWord('PUT', '/search'), undefined)
})

const PASSING: [existing: string, read: string, hasToken: boolean, route: string | undefined][] = [
  [ALL, 'POST /runs/17/search', false, "{ path: '/runs/*/search', methods: [POST], mode: pass }"],
  [JOBS, 'PROPFIND /jobs/17', false, "{ path: '/**', methods: [PROPFIND], mode: pass }"],
  [ALL, 'POST /query', true, "{ path: '/query', methods: [POST], scope: '/', missingToken: pass }"],
  [
    "{ path: '/**', declare: [a], settle: 5s }",
    'POST /query',
    true,
    "{ path: '/query', methods: [POST], declare: ['a'], missingToken: pass, settle: '5s' }",
  ],
  [
    JOBS,
    'POST /jobs/17/query',
    true,
    "{ path: '/jobs/{id:int}/query', methods: [POST], scope: '/jobs/{id}', missingToken: pass }",
  ],
  [
    JOBS,
    'POST /jobs/search',
    true,
    "{ path: '/jobs/search', methods: [POST], declare: ['/jobs/{id:int}'], missingToken: pass }",
  ],
  ["{ path: '/{db}/{action}' }", 'POST /a/query', true, undefined],
  ["{ path: '/{db}/query', methods: [POST] }", 'POST /7/query', false, undefined],
  ["{ path: '/**', declare: [a], missingToken: pass }", 'POST /query', true, undefined],
  [ALL, "POST /a/search',x", false, undefined],
]
for (const [existing, line, hasToken, route] of PASSING) {
  test(`lets ${line} pass before ${existing}, ${hasToken ? 'but only without' : 'which never had'} a token`, () => {
    const config = load([existing])
    const suggested = parseWrites(line).map((read) =>
      suggestPassing(read, hasToken, config, routesOf(config)),
    )
    assert.equal(suggested[0]?.route, route)
    if (route !== undefined) load([route, existing])
  })
}
