import assert from 'node:assert/strict'
import { test } from 'node:test'
import { coverageOf } from '../../../src/tools/openapi/coverage.ts'
import { configured } from '../../support/routing/configured.ts'
import { described } from './described.ts'

const CASES: [call: string, route: object, expected: RegExp][] = [
  ['PUT /db/{id}/files/{n}', { path: '/db/{doc}/**' }, /^fenced$/],
  [
    'POST /db/_bulk_docs',
    { path: '/db/{doc}/**' },
    /^fenced FINDING "_bulk_docs" falls into {doc}/,
  ],
  ['POST /db/_bulk_docs', { path: '/db/{doc}/**', scope: '/db' }, /^fenced$/],
  ['POST /jobs/search', { path: '/jobs/{job:int}' }, /^refused .*plain number.* FINDING/],
  ['POST /jobs/{n}:cancel', { path: '/jobs/{job}' }, /FINDING "{…}:cancel"/],
  ['POST /files/{id}/lock', { path: '/files/{file**}' }, /FINDING "{…}\/lock"/],
  ['PUT /Jobs/{n}.json', { path: '/jobs/{job:int}.json', caseInsensitive: true }, /^fenced$/],
  ['PUT /jobs/{slug}', { path: '/jobs/{job:int}' }, /^fenced Refused unless {job}/],
  ['POST /job', { path: '/job', scope: '{query.id}' }, /^fenced Refused without {query.id}/],
  ['POST /login', { path: '/{any}', mode: 'pass' }, /^unfenced$/],
  ['POST /login', { path: '/login', mode: 'observe' }, /^observed$/],
  ['POST /login', { path: '/login', methods: ['PUT'] }, /^unfenced FINDING No route/],
  [
    'POST /rpc',
    { path: '/rpc', declare: ['/{a}'], missingToken: 'pass' },
    /^fenced Unfenced without/,
  ],
  ['PUT /a/b;c', { path: '/a/{x}' }, /^refused The path has ;/],
  ['PUT /a/b;c', { path: '/a/**' }, /^fenced$/],
  ['PUT /a/...', { path: '/a/**', paths: 'literal' }, /^fenced$/],
  [
    'PUT /a/b;c',
    [{ path: '/a/{x}', mode: 'observe' }, { path: '/z' }],
    /^observed Forwarded, though/,
  ],
  ['PUT /a/b;c', [{ path: '/a/b' }, { path: '/a/**', mode: 'observe' }], /^refused/],
  ['PUT /a/...', [{ path: '/a/**', mode: 'observe' }, { path: '/z' }], /^refused/],
  ['PUT /a/...', { path: '/z', mode: 'observe' }, /^unfenced Forwarded, though/],
  ['PUT /a/b;c', { path: '/z' }, /^unfenced FINDING No route/],
  ['PUT /{kind}/{n}', { path: '/jobs/{job:int}' }, /^fenced\nunfenced FINDING/],
  ['PUT /b/{key+}', { path: '/b/{key}' }, /^fenced\nunfenced FINDING/],
  ['PUT /v1/{name=shelves/*/books/*}:move', { path: '/v1/shelves/{shelf}/**' }, /^fenced$/],
  ['POST /{db}/_bulk_docs', { path: '/jobs/{doc}/**' }, /^fenced FINDING "_bulk_docs".*\nunfenced/],
  ['PUT /{kind}', [{ path: '/jobs' }, { path: '/tasks' }, { path: '/other' }], /^fenced\nfenced$/],
  [
    'POST /{Bucket}#delete',
    [{ path: '/{b}/{key**}' }, { path: '/{b}' }],
    /^fenced FINDING It can write the resources of \/{b}\/{key/,
  ],
  [
    'POST /b?delete',
    [{ path: '/b/{folder}/**' }, { path: '/b/**' }],
    /^fenced FINDING It can write/,
  ],
  [
    'POST /b?delete',
    [{ path: '/b/{folder}/**' }, { path: '/b', declare: ['/b/{folder}'] }],
    /^fenced$/,
  ],
  ['POST /b?delete', [{ path: '/b/{folder}/**', scope: '/b' }, { path: '/b' }], /^fenced$/],
  ['POST /b/{key}#uploads', { path: '/b/{key**}' }, /^fenced$/],
  ['DELETE /jobs', [{ path: '/jobs/{job}' }, { path: '/jobs' }], /^fenced FINDING It can write/],
  [
    'DELETE /jobs',
    [{ path: '/jobs/{job}' }, { path: '/jobs', scope: '/jobs/{query.id}' }],
    /describe\.$/,
  ],
  ['GET /a', { path: '/a' }, /^$/],
  ['GET /a', { path: '/a', methods: ['GET'] }, /^fenced$/],
]

for (const [call, route, expected] of CASES) {
  test(`${call} on ${JSON.stringify(route)}`, async (t) => {
    const { operations } = await described(t, [call])
    const lines = coverageOf(operations, configured(...[route].flat()), 'pass').map(
      ({ result, detail, finding }) =>
        [result, detail, finding && `FINDING ${finding}`].filter(Boolean).join(' '),
    )
    assert.match(lines.join('\n'), expected)
  })
}
