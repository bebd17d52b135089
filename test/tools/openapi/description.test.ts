import assert from 'node:assert/strict'
import { once } from 'node:events'
import { createServer, type AddressInfo } from 'node:net'
import { test } from 'node:test'
import { readDescription } from '../../../src/tools/openapi/description.ts'
import { draftRoutes } from '../../../src/tools/openapi/draft.ts'
import { patternOf } from '../../../src/tools/openapi/resources.ts'
import { described, saved } from './described.ts'

async function callsIn(file: string, basePath?: string): Promise<string[]> {
  const { operations } = await readDescription(file, basePath)
  return operations.flatMap(({ method, bases, segments }) =>
    bases.map((base) => `${method} ${patternOf([...base, ...segments])}`),
  )
}

const SWAGGER = `swagger: 2.0
basePath: /v1/
x-id: &id { in: path, type: integer }
paths:
  /jobs/{id}/:
    parameters:
      - { <<: *id, name: id }
    put: {}
    delete:
      parameters:
        - { name: id, in: path, type: string, format: uuid }
`

test('Swagger 2 is read as editors save it', async (t) => {
  const forms = [
    SWAGGER,
    `---\n${SWAGGER}---\n`,
    Buffer.from(`\ufeff${SWAGGER.replaceAll('\n', '\r\n')}`, 'utf16le'),
    SWAGGER.replaceAll('  ', '\u00a0\u00a0'),
  ]
  for (const api of forms) {
    assert.deepEqual(await callsIn(await saved(t, { api })), [
      'PUT /v1/jobs/{id:int}',
      'DELETE /v1/jobs/{id:uuid}',
    ])
  }
  assert.equal((await callsIn(await saved(t, { SWAGGER }), '/'))[0], 'PUT /jobs/{id:int}')
})

test('base paths come from the nearest servers', async (t) => {
  const variables = { v: { default: 'v2', enum: ['v1', 'v2'] }, base: { default: '/api' } }
  const cases = {
    'https://{tenant}.example:8443/{v}/': ['v2', 'v1'],
    '//a.example{base}': ['api'],
    '{origin}/x': ['x'],
    'a.example/x': ['x'],
    './v1': ['v1'],
    'v1.33': ['v1.33'],
    '127.0.0.1:80/x': ['x'],
    '/': [''],
  }
  for (const [url, bases] of Object.entries(cases)) {
    const { operations } = await described(t, ['PUT /a'], { servers: [{ url, variables }] })
    assert.deepEqual(
      operations[0]?.bases.map((base) => base.join('/')),
      bases,
      url,
    )
  }
  const api =
    'openapi: 3.0.3\nservers: [url: /r]\npaths: {/a: {servers: [url: /p], put: {}, post: {servers: [url: /o]}}}'
  assert.deepEqual(await callsIn(await saved(t, { api })), ['PUT /p/a', 'POST /o/a'])
})

test('references are relative to their own file', async (t) => {
  const file = await saved(t, {
    'api.yaml': `openapi: 3.1.0\npaths:\n  /a/{id}: {$ref: my%20paths/a.yaml}\n  /b/{id}: {$ref: '#/paths/~1a~1%7Bid%7D'}\nx-id: {type: [integer, 'null']}`,
    'my paths/a.yaml': `put: {parameters: [$ref: 'shared.yaml#/first']}`,
    'my paths/shared.yaml': `first: {$ref: '#/id'}\nid: {name: id, in: path, schema: {allOf: [$ref: '../api.yaml#/x-id']}}`,
  })
  assert.deepEqual(await callsIn(file), ['PUT /a/{id:int}', 'PUT /b/{id:int}'])
})

test('a reference to a URL opens no connection', async (t) => {
  let connections = 0
  const server = createServer((socket) => {
    connections++
    socket.destroy()
  }).listen(0, '127.0.0.1')
  t.after(() => void server.close())
  await once(server, 'listening')
  const remote = { $ref: `http://127.0.0.1:${(server.address() as AddressInfo).port}/a.json` }
  const paths = { '/a': { put: { requestBody: { $ref: '#/remote' } } } }
  assert.match((await described(t, [], { paths, remote })).warnings.join(), /a.json was skipped/)
  await assert.rejects(described(t, [], { paths: { '/a': remote } }), /is a URL/)
  assert.equal(connections, 0)
})

test('a name without a parameter gets a warning', async (t) => {
  const { warnings } = await described(t, ['PUT /a/{n}/{other}'])
  assert.match(warnings.join(), /^no parameter describes {other} in PUT/)
})

test('an error names its place', async (t) => {
  const start = 'openapi: 3.0.0\npaths:\n  /ok: {put: {}}\n'
  const cases: [string, RegExp][] = [
    ['', /api:1:1: not an API description/],
    ['```yaml\nopenapi: 3.0.0\n```', /Markdown code fence/],
    ['// API\n{\n"openapi": "3.0.0"}', /JSON cannot have comments/],
    [`${start}x: {<<: 1}`, /api:4:\d+: .*put the key << in quotes/],
    [`${start}x: {<<: [a]}`, /api:4:\d+: .*put the key << in quotes/],
    ['openapi: 4.0.0', /api:1:1: openapi: version 4.0.0/],
    ['{"openapi": "3.0.0",\n "paths": {]}', /api:2:\d+: not valid JSON/],
    ['{"openapi": "3.0.0",\n "paths": []}', /api:2:\d+: paths: must be a mapping/],
    [`${start}  a: {put: {}}`, /api:4:3: paths.a: a path must begin/],
    [`${start}  /{a: {put: {}}`, /api:4:3: .*matching }/],
    [`${start}  /a:\n    psot: {}`, /api:5:5: paths.\/a.psot: unknown key/],
    [
      `${start}  /{a}:\n    put:\n      parameters:\n        - in: path`,
      /api:7:11: .*0.name: is missing/,
    ],
    [`${start}  /a:\n    $ref: '#/none'`, /api:5:5: .*leads to nothing/],
    [`${start}  /a:\n    $ref: '#/paths/~1a'`, /api:5:5: .*refers to itself/],
    [`${start}  /a:\n    $ref: none.yaml`, /api:5:5: .*none.yaml does not exist/],
    [
      `${start}  /{a}:\n    put: {parameters: [{name: a, in: path, type: intger}]}`,
      /api:5:\d+: .*one of integer/,
    ],
    [`${start}servers:\n  - url: /{v}`, /api:5:5: .*--base-path/],
  ]
  for (const [api, message] of cases)
    await assert.rejects(readDescription(await saved(t, { api })), message)
})

test('a mistake that affects no route is one warning', async (t) => {
  const missing = { $ref: '#/components/schemas/None' }
  const id = { name: 'id', in: 'path', schema: { type: 'integer' } }
  const items = [
    { get: { parameters: [{ ...id, schema: { type: 'intger' } }] } },
    { get: { parameters: [missing] }, head: 'none', options: { servers: [{ url: '/{v}' }] } },
    { put: { parameters: [id], requestBody: { content: { 'text/xml': { schema: missing } } } } },
    { put: { parameters: [id], requestBody: missing } },
    { put: { parameters: [id, missing, { in: 'query' }, { name: 'a', in: 'form' }] } },
    { put: { parameters: [id, { name: 'b', in: 'body', schema: missing }] } },
    { put: { parameters: [id, { name: 'log', in: 'path', type: 'intger' }] } },
    { tags: ['jobs'], operationId: 'job', responses: {} },
  ]
  for (const item of items) {
    const paths = { '/jobs/{id}/logs/{log}': { put: { parameters: [id] }, ...item } }
    const file = await saved(t, { api: JSON.stringify({ openapi: '3.0.0', paths }) })
    assert.equal((await callsIn(file))[0], 'PUT /jobs/{id:int}/logs/{log}')
    const { warnings } = await readDescription(file)
    assert.equal(warnings.filter((one) => /api:1:\d+: .*No route depends/.test(one)).length, 1)
  }
})

test('YAML that libyaml reads is read', async (t) => {
  const api = `openapi: 3.0.0
info:
  title: "Jobs,
  and more"
  description: |
    it's: [
    "text"
  summary: it's plain, and
    [goes on
  x-twice: 1
  x-twice: !Sub '\${a}'
  x-signs: [+,#comment
    -]#comment
  &key x-anchored: [
  ]
  x-template: {{name}}
  *key: {*key: 1}
  x-old: [!!bool yes, !!int 1_000]
  x-tree: &tree {child: *tree}
  x-tags: [!GetAtt [a, b], !!binary YQ==, !custom {a: b}]
paths:
  /a/{id}:
    put:
      tags: [ # it's a list ]
      it's, "b ]", 'c'' ]',
      ]
      parameters:
      - {
        name: id, in: path,
  schema: {"type":"long"}
      }
  /a/{id}:
    delete:
`
  assert.deepEqual(await callsIn(await saved(t, { api })), ['PUT /a/{id:int}', 'DELETE /a/{id}'])
  await assert.rejects(
    callsIn(await saved(t, { api: `${api}    psot: {}` })),
    /api:\d+:\d+: .*psot/,
  )
})

test('prose may have control characters, and the escape of an apostrophe', async (t) => {
  const proses = [
    'it\x92s',
    '\x93a\x94',
    '|\n    a\x0c\x7f',
    '"a\x1b"',
    "'\x08'",
    '\uffff',
    `"it\\'s"`,
  ]
  for (const prose of proses) {
    const api = `openapi: 3.0.0\ninfo:\n  title: ${prose}\npaths:\n  /a: { $ref: item }\n`
    const item = `put:\n  summary: ${prose}\n`
    assert.deepEqual(await callsIn(await saved(t, { api, item })), ['PUT /a'])
  }
  const json = '{"openapi": "3.0.0", "paths": {"/a": {"put": {"summary": "a\x0b"}}}}'
  assert.deepEqual(await callsIn(await saved(t, { json })), ['PUT /a'])
})

test('a path with a control character gets no route that would never match', async (t) => {
  const api = 'openapi: 3.0.0\npaths:\n  /a\x92b: { put: {} }\n'
  const { operations } = await readDescription(await saved(t, { api }))
  assert.deepEqual(draftRoutes(operations), { routes: [], omitted: ['PUT /a\ufffdb'] })
})

test('invalid bytes are refused with the cause, also behind a reference', async (t) => {
  const paths = Buffer.from('{ /prüfung: { put: {} } }', 'latin1')
  const api = Buffer.concat([Buffer.from('openapi: 3.0.0\npaths: '), paths])
  await assert.rejects(callsIn(await saved(t, { api })), /api cannot be read: .*as UTF-8/)
  const files = { api: 'openapi: 3.0.0\npaths: { $ref: paths }', paths }
  await assert.rejects(callsIn(await saved(t, files)), /paths cannot be read: .*as UTF-8/)
})

test('a base path may be in the host', async (t) => {
  const cases = [
    { host: 'a.example/api', basePath: '/v1' },
    { host: 'a.example/api/v1', basePath: '/v1' },
    { basePath: 'https://a.example/api/v1' },
    { 'x-ms-parameterized-host': { hostTemplate: '{endpoint}/api' }, basePath: 'v1' },
    ...['localhost/api/v1', '${HOST}/api/v1', '{{url}}/api/v1'].map((url) => ({
      servers: [{ url }],
    })),
    { servers: ['/api/v1'] },
    { servers: [{ url: '/api/v1', variables: [] }] },
    { servers: [{ url: '{host}/api/v1', variables: { host: { default: 'backend' } } }] },
  ]
  for (const more of cases) {
    const { operations } = await described(t, ['PUT /a'], more)
    assert.deepEqual(operations[0]?.bases, [['api', 'v1']], JSON.stringify(more))
  }
})

test('a base path that looks wrong gets a warning', async (t) => {
  const warningsFor = async (url: string) =>
    (
      await described(t, ['PUT /api/a', 'GET /healthz', 'POST /login'], { servers: [{ url }] })
    ).warnings.join()
  assert.match(await warningsFor('xxx'), /"xxx" is relative/)
  assert.match(await warningsFor('https://a.example/api'), /repeats the base path/)
  assert.match(await warningsFor('/team/api'), /twice: PUT \/team\/api\/api\/a\. /)
  assert.equal(await warningsFor('https://a.example/v1'), '')
  assert.equal(await warningsFor('/healthz'), '')
})
