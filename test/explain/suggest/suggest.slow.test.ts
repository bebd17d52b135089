import assert from 'node:assert/strict'
import { test } from 'node:test'
import fc from 'fast-check'
import { load, paste, resolverOf, UUID } from '../../core/routing/paste.ts'

test('the pasted routes accept every write that is not listed, and keep the routes of others', () => {
  const segment = fc.oneof(
    { weight: 6, arbitrary: fc.constantFrom('jobs', 'files', 'api', 'v2', '17', UUID, 'state') },
    fc.constantFrom('Jobs', '017', '17.json', '@org%2fui', 'a;b', 'a.', '', '..', '**', '{a}', "'"),
    fc.string({ maxLength: 4 }).map((text) => text.replaceAll('?', '')),
    fc.string({ unit: 'grapheme', maxLength: 2 }).map(encodeURIComponent),
  )
  const write = fc
    .tuple(
      fc.constantFrom('PUT', 'POST', 'DELETE', 'MOVE', 'PROPFIND', 'GET'),
      fc.array(segment, { maxLength: 4 }),
    )
    .map(([method, path]) => ({ method, path: `/${path.join('/')}`, isUpgrade: method === 'GET' }))
  const existing = fc.subarray(
    [
      "{ path: '/api/*/state', methods: [POST], mode: pass }",
      "{ path: '/jobs/{job:int}', methods: [PUT], scope: 'job-{job}' }",
      "{ path: '/files/{name}/**', methods: [PUT, MOVE], paths: literal }",
      "{ path: '/v2/{name**}/state', scope: '/v2/{name}', allow: ['/'] }",
      "{ path: '/api', declare: ['/things/{id}'] }",
    ],
    { maxLength: 2 },
  )
  fc.assert(
    fc.property(fc.array(write, { maxLength: 12 }), existing, (writes, routes) => {
      const before = resolverOf(load(routes))
      const unmatched = writes.filter((one) => before(one).kind === 'unmatched')
      const { resolve, nested, isReplacement } = paste(unmatched, routes)
      if (routes.length === 0) assert.deepEqual(nested, [])
      if (isReplacement) return
      for (const one of writes) {
        const [old, now] = [before(one), resolve(one)]
        if (old.kind !== 'write' && old.kind !== 'pass') continue
        assert.ok(now.kind === old.kind)
        assert.deepEqual(now.route.config, old.route.config)
      }
    }),
    { numRuns: 300 },
  )
})
