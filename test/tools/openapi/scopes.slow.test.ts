/** Two writes that may reach one resource get one scope, or a question in the draft and a warning of `check`. */
import assert from 'node:assert/strict'
import { spawnSync } from 'node:child_process'
import { test, type TestContext } from 'node:test'
import { routesOf } from '../../../src/cli/output/check.ts'
import { draftYaml } from '../../../src/cli/output/draft.ts'
import { loadConfig } from '../../../src/config/config.ts'
import { RequestHeaders } from '../../../src/http/headers.ts'
import { readDescription } from '../../../src/tools/openapi/description.ts'
import { doubtsOf } from '../../../src/tools/openapi/doubts.ts'
import { draftRoutes } from '../../../src/tools/openapi/draft.ts'
import { CLI } from '../../support/built.ts'
import { described, saved } from './described.ts'

const UPSTREAM = 'http://127.0.0.1:9000'
const INT = { schema: { type: 'integer' } }
const TEXT = { schema: { type: 'string' } }

/** `calls` are POSTs unless they name a method. Parameters that `named` lacks are text, except for `{id}`. */
function describeCalls(calls: readonly string[], named: Record<string, object> = {}): string {
  const paths: Record<string, object> = {}
  for (const call of calls) {
    const [path = '', method = 'post'] = call.split(' ').reverse()
    const parameters = Array.from(path.matchAll(/\{(\w+)\}/g), ([, name = '']) => ({
      name,
      in: 'path',
      ...(named[name] ?? (name === 'id' ? INT : TEXT)),
    }))
    paths[path] = { ...paths[path], [method.toLowerCase()]: { parameters } }
  }
  const schemas = { Id: INT.schema, Cycle: { allOf: [{ $ref: '#/schemas/Cycle' }] } }
  return JSON.stringify({ openapi: '3.1.0', paths, schemas })
}

async function drafted(t: TestContext, ...given: Parameters<typeof describeCalls>) {
  const { operations } = await readDescription(await saved(t, { api: describeCalls(...given) }))
  const text = draftYaml('API', UPSTREAM, draftRoutes(operations))
  const loaded = loadConfig({ file: 'draft', text, env: {}, flags: {} })
  assert.ok(loaded.ok, text)
  const routes = routesOf(loaded.config)
  const scopeOf = (target: string, method = 'POST') => {
    const resolution = routes.resolve(method, target, new RequestHeaders([]))
    return resolution.kind === 'write' ? (resolution.scope ?? 'declared') : 'refused'
  }
  const comments = text.replace(/\n *# /g, ' ')
  return { scopeOf, comments, facts: doubtsOf(operations, routes).map(({ fact }) => fact) }
}

const ONE_SCOPE: [calls: string[], scope: string, targets: string[], refused?: string[]][] = [
  [
    ['/issues/{id}.{format}', '/issues/{id}/watchers.{format}'],
    '/issues/17',
    ['/issues/17.json', '/issues/17.xml', '/issues/17/watchers.json'],
    ['/issues/017.json', '/issues/17.csv'],
  ],
  [
    ['/wiki/{page}.{format}', '/wiki/{page}/lock'],
    '/wiki/a',
    ['/wiki/a.json', '/wiki/a/lock'],
    ['/wiki/a.csv'],
  ],
  [
    ['/a/{id}.{listed}', '/a/{id}:{listed}'],
    '/a/17',
    ['/a/17.csv', '/a/17.pdf', '/a/17:pdf'],
    ['/a/17.json'],
  ],
  [['/a/{id}(.{format})'], '/a/17', ['/a/17', '/a/17.json']],
  [['/a/:name(.:format)'], '/a/b', ['/a/b', '/a/b.xml']],
  [['/a/{id}{.format}'], '/a/17', ['/a/17', '/a/17.json']],
  [['/a/{id}{mediaTypeExtension}'], '/a/17', ['/a/17', '/a/17.json']],
  [
    ['/secret/data/{path}', '/secret/delete/{path}', '/secret/destroy/{path}'],
    '/secret/a',
    ['/secret/data/a/b', '/secret/delete/a', '/secret/destroy/a'],
  ],
  [
    [
      '/jobs/{id}',
      '/jobs/cancel/{id}',
      '/deleteJob/{id}',
      '/v2/jobs/{id}',
      '/Jobs({id})',
      '/jobs/{id}-run',
    ],
    '/jobs/17',
    ['/jobs/17', '/jobs/cancel/17', '/deleteJob/17', '/v2/jobs/17', '/Jobs(17)', '/jobs/17-run'],
  ],
  [['/jobs/{name}/{action}'], '/jobs/a', ['/jobs/a/start', '/jobs/a/stop']],
  [['/jobs/{id}/{field}'], '/jobs/17', ['/jobs/17/owner', '/jobs/17/state']],
  [
    ['/jobs/{action}/{id}', '/v2/jobs/{id}'],
    '/jobs/17',
    ['/jobs/start/17', '/jobs/stop/17', '/v2/jobs/17'],
  ],
  [['/server/{command}'], '/server', ['/server/start', '/server/stop']],
  [['/job/health/{jobId}', '/job/drain/{jobId}'], '/job/a', ['/job/health/a', '/job/drain/a']],
  [
    ['/a/{n:long}', '/a/<int:n>/b', '/a/{n:\\d{1,9}}/c', '/a/:n(\\d+)/d', '/a/{n:int:min(1)}/e'],
    '/a/17',
    ['/a/17', '/a/17/b'],
    ['/a/017'],
  ],
  [['/a/{id}-{number}'], '/a/1-2', ['/a/1-2'], ['/a/01-2']],
  [['/a/{id}{format}', '/a/{id}'], '/a/17', ['/a/17', '/a/17.json']],
  [['/a/{name}-cancel', '/a/{name}'], '/a/b', ['/a/b', '/a/b-cancel']],
  [
    ['/api/v{version}/jobs/{id}', '/api/v{version}/jobs', '/api/v1/jobs/{id}/logs'],
    '/api/jobs/17',
    ['/api/v1/jobs/17', '/api/v2/jobs/17'],
    ['/api/v2/jobs/017'],
  ],
  [['/{locale}/{format}/jobs/{id}'], '/jobs/17', ['/en/json/jobs/17', '/de/xml/jobs/17']],
  [['DELETE /{locale}', '/{locale}/pages/{id}'], '/en', ['/en', '/en/pages/1']],
  [['/{locale}/pages/{id}', '/{site}/menu'], '/en', ['/en/menu', '/en/pages/1']],
  [['/versions/{version}/publish'], '/versions/a', ['/versions/a/publish']],
  [['/payment_methods/{payment_method}'], '/payment_methods/a', ['/payment_methods/a']],
  [['/kv/{key}/{value}'], '/kv/a', ['/kv/a/1', '/kv/a/2']],
  [['/a/{id}/{number}'], '/a/17', ['/a/17/1', '/a/17/2']],
  [
    ['/people/{id}', '/person/delete/{id}', '/updateperson/{id}'],
    '/people/17',
    ['/person/delete/17', '/updateperson/17'],
  ],
  [['/houses/{id}', '/house/delete/{id}'], '/houses/17', ['/house/delete/17']],
]

for (const [calls, scope, targets, refused = []] of ONE_SCOPE) {
  test(`${calls.join(' and ')} have one scope`, async (t) => {
    const listed = { schema: { enum: ['csv', 'pdf'] } }
    const { scopeOf, facts } = await drafted(t, calls, { listed, number: INT })
    for (const target of targets) assert.equal(scopeOf(target), scope, target)
    for (const target of refused) assert.equal(scopeOf(target), 'refused', target)
    assert.deepEqual(facts, [])
  })
}

test('every way to describe an id gives it one spelling', async (t) => {
  const uuid = '3f2504e0-4f89-41d3-9a0c-0305e82c3301'
  const cases: [accepted: string, refused: string, schemas: object[]][] = [
    [
      '17',
      '017',
      [
        { type: ['integer', 'string'], format: 'int32' },
        { type: ['integer', 'string'], pattern: '^-?(?:0|[1-9]\\d*)$' },
        { type: 'string', format: 'uint64' },
        { type: 'string', pattern: '^[0-9]+$' },
        { pattern: '\\d+' },
        { type: 'number', format: 'double' },
        { type: 'Long' },
        { enum: [17, 18] },
        { enum: [17, null] },
        { type: 'string', format: 'number' },
        { type: 'java.lang.Long' },
        ...['/^\\d+$/', '^[[:digit:]]+$', '\\p{Nd}++', '^\\d{2}\\d{0,1}$'].map((pattern) => ({
          pattern,
        })),
        { type: 'integer', minimum: -2147483648 },
        { anyOf: [{ type: 'integer' }, { type: 'null' }] },
        { oneOf: [{ $ref: '#/schemas/Id' }, { type: 'string', pattern: '^\\d+$' }] },
        {
          allOf: [{ description: 'An id' }, { $ref: '#/schemas/Id' }, { $ref: '#/schemas/Cycle' }],
        },
      ],
    ],
    ['-1', '-01', [{ type: 'integer', minimum: -1 }]],
    [
      uuid,
      uuid.replaceAll('-', ''),
      [
        { type: 'string', format: 'guid' },
        { type: 'uuid' },
        { type: 'string', format: 'uuid-v4' },
        { type: 'string', pattern: '^[0-9a-fA-F]{8}(-[0-9a-fA-F]{4}){3}-[0-9a-fA-F]{12}$' },
      ],
    ],
    [
      '0a1b',
      '0A1B',
      [{ type: 'string', pattern: '^[0-9a-fA-F]{4}$' }, { pattern: '^[A-F\\da-f]+$' }],
    ],
    ['0a'.repeat(12), '0A'.repeat(12), [{ type: 'string', format: 'ObjectId' }]],
    ['1234', '01234', [{ type: 'string', pattern: '^\\d{4,10}$' }]],
    ['01234', '1234', [{ type: 'string', pattern: '^\\d{5}$' }]],
  ]
  for (const [accepted, refused, schemas] of cases) {
    for (const schema of schemas) {
      for (const id of [{ schema }, { content: { 'text/plain': { schema } } }]) {
        const { scopeOf, facts } = await drafted(t, ['/jobs/{id}'], { id })
        assert.deepEqual(
          [scopeOf(`/jobs/${accepted}`), scopeOf(`/jobs/${refused}`), facts],
          [`/jobs/${accepted}`, 'refused', []],
          JSON.stringify(id),
        )
      }
    }
  }
})

const DOUBTS: [calls: string[], id?: object][] = [
  [['/jobs/{id}'], { schema: { oneOf: [{ type: 'integer' }, { type: 'string' }] } }],
  [['/jobs/{id}'], { schema: { type: ['integer', 'string'] } }],
  [['/jobs/{id}'], { schema: { type: 'string', pattern: '^(\\d+|latest)$' } }],
  [['/jobs/{id}'], { schema: { type: 'array', items: INT.schema } }],
  [['/jobs/{id}'], { schema: { $ref: '#/none' } }],
  [['/jobs/{id}'], { ...TEXT, description: 'The ID or URL-encoded path of the job' }],
  [['/jobs/{id}'], { ...TEXT, example: '123' }],
  [
    ['/jobs/{id}'],
    { schema: { type: 'string', examples: ['3f2504e0-4f89-41d3-9a0c-0305e82c3301'] } },
  ],
  [['/jobs/{id}'], { ...TEXT, examples: { first: { value: 17 } } }],
  [['/jobs/{id}'], { schema: { type: 'string', description: 'Name or UUID' } }],
  [['/jobs/{id}'], { schema: { type: 'string', format: 'int-or-string' } }],
  [['/jobs/{id}'], { schema: { type: 'string', pattern: '^\\d+(-\\w+)?$' } }],
  [['/jobs/{name}@{revision}']],
  [['/jobs/{state}/{id}']],
  [['PUT /vm/freeze/{id}', 'PUT /vm/thaw/{name}']],
  [['/lock/{name}', '/release/{name}']],
  [['/jobs/{id}', '/jobs/actions/requeue/{id}']],
  [['/Jobs({id})', "/Jobs(Code='{code}')"]],
  [['/repos/{owner}/{repo}', '/repositories/{id}']],
  [['/jobs/{idOrKey}']],
  [['/jobs/{id}', '/jobs/{slug}/logs']],
  [['/jobs/{id}', '/jobs/{slug}/logs'], TEXT],
  [['/jobs/{id}-{title}']],
  [['/jobs/{name}.{ext}']],
  [['/v1/jobs/{id}', '/v2/jobs/{name}']],
  [['/v1/jobs/{id}', '/v2/jobs/{name}'], TEXT],
  [['/jobs/{id}', '/jobs/by-name/{name}']],
  [['/jobs/{id}', '/jobs/requeue/{id}']],
  [['/secret/data/{path}', '/secret/shred/{path}']],
  [['PUT /kv/data/{key}', 'DELETE /kv/metadata/{key}']],
  [['/data/{path}', '/destroy/{path}']],
  [['/jobs/{id}', '/archiveJob/{id}']],
  [['/entity/id/{id}', '/entity/name/{name}']],
  [['/users/{id}', '/admin/users/{id}']],
  [['/users/{id}', '/avatars/{username}']],
  [['/users/{id}', 'PUT /me']],
  [['/users/{id}', '/users/me/keys/{key}']],
  [['/issues/{id}', '/projects/{project}/issues/{number}']],
  [['/jobs/{id}/merge/{otherJobId}', '/jobs/{id}/link/{jobId}']],
]

for (const [calls, id] of DOUBTS) {
  test(`${calls.join(' and ')} get a question and a warning ${JSON.stringify(id ?? '')}`, async (t) => {
    const { comments, facts } = await drafted(t, calls, id && { id })
    assert.equal(facts.length, 1, facts.join('\n'))
    assert.ok(comments.includes(`REVIEW: ${facts[0]}`), comments)
  })
}

test('different resources keep their own scopes, without a question', async (t) => {
  const calls = [
    '/dcim/sites/{id}',
    '/dcim/racks/{id}',
    '/dcim/delete/{id}',
    '/jobs/{id}',
    '/jobs/templates/{id}',
    'PUT /admin/user/{id}',
    'PUT /admin/group/{id}',
  ]
  const { scopeOf, comments } = await drafted(t, calls)
  for (const target of calls.map((call) => call.replace('PUT ', '').replace('{id}', '1')))
    assert.equal(scopeOf(target), target)
  assert.doesNotMatch(comments, /REVIEW:/)
})

test('the servers of an operation and the case of a parameter do not split a scope', async (t) => {
  const parameters = [{ name: 'Id', in: 'path', ...INT }]
  const item = { parameters, put: {}, post: { servers: [{ url: '/upload' }] } }
  const { operations } = await described(t, [], {
    servers: [{ url: '/shop' }],
    paths: { '/jobs/{id}': item },
  })
  assert.deepEqual(
    draftRoutes(operations).routes.map(({ path, scope }) => [path, scope]),
    [
      ['/shop/jobs/{id:int}/**', undefined],
      ['/upload/jobs/{id:int}/**', '/shop/jobs/{id}'],
    ],
  )
})

test('the calls of a family without ids have one scope, or all declare', async (t) => {
  const calls = [
    'PUT /settings.{format}',
    'PUT /settings/mail',
    'DELETE /chapter',
    '/chapter/update',
  ]
  const { scopeOf } = await drafted(t, calls)
  for (const target of ['/settings.json', '/settings.xml', '/settings/mail'])
    assert.equal(scopeOf(target, 'PUT'), '/settings')
  assert.deepEqual(
    [scopeOf('/chapter', 'DELETE'), scopeOf('/chapter/update')],
    ['declared', 'declared'],
  )
})

test('only a call that begins with a reading verb may pass', async (t) => {
  const reads = ['search', '_msearch', 'multi_search', 'getState', 'items:query']
  const writes = [
    'reset_time_estimate',
    'time_estimate',
    'shopping_list',
    'lists',
    'check_in',
    'verify',
    'findAndModify',
    'get_or_create',
    'saved_search',
    'reset/count',
    'get_lock',
  ]
  for (const name of [...reads, ...writes]) {
    const { comments } = await drafted(t, [`/issues/{id}/${name}`])
    assert.equal(comments.includes('mode: pass'), reads.includes(name), name)
  }
})

test('ninety similar calls get one question', async (t) => {
  const { comments } = await drafted(
    t,
    Array.from({ length: 90 }, (_, i) => `/chat${i}.update`),
  )
  assert.equal(comments.match(/REVIEW:/g)?.length, 1)
  assert.equal(comments.match(/See \(1\)/g)?.length, 89)
})

test('check warns of routes that split a resource, and still exits with 0', async (t) => {
  const api = await saved(t, {
    api: describeCalls([
      '/issues/{id}.{format}',
      '/secret/data/{path}',
      '/secret/delete/{path}',
      '/job.start',
      '/job.stop',
      '/api/{version}/tasks/{name}',
    ]),
  })
  const paths = [
    '/issues/{id}',
    '/secret/data/{path}',
    '/secret/delete/{path}',
    '/job.start',
    '/job.stop',
    '/api/{version}/tasks/{name}',
  ]
  const args = [
    'check',
    '--upstream',
    UPSTREAM,
    '--openapi',
    api,
    ...paths.flatMap((path) => ['--scope', path]),
  ]
  const { status, stderr } = spawnSync(process.execPath, [CLI, ...args], { encoding: 'utf8' })
  assert.equal(status, 0)
  assert.equal(stderr.match(/warning:/g)?.length, 2)
  assert.deepEqual(stderr.match(/(?<=^ {2}).*/gm), [
    '/issues/{id}.json and /issues/{id}.xml have different scopes.',
    '/secret/data/{path} and /secret/delete/{path} have different scopes.',
    '/api/*/tasks/{name} has a scope for each value of *.',
    '/job.start and /job.stop have different scopes.',
    '{id} in /issues/{id}.json is a number, but its route takes any text.',
  ])
})

test('a fixed path beside an id gets a question, unless it acts on the members', async (t) => {
  const asks = async (call: string) => {
    const { comments } = await drafted(t, ['PUT /system/gc/{id}', call])
    return comments.includes('REVIEW: if this writes a setting')
  }
  for (const call of ['PUT /system/gc/schedule', '/system/gc/schedule', '/system/gc/setLimits'])
    assert.ok(await asks(call), call)
  for (const end of ['', '/bulk-delete', '/stopAll', '/search', ':import'])
    assert.ok(!(await asks(`/system/gc${end}`)), end)
})
