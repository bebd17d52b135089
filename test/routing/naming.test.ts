import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { Route } from '../../src/config/config.ts'
import { renamedRoutes } from '../../src/routing/naming.ts'
import { ROUTE } from '../support/harness.ts'

const pass = (path: string): Route => ({ ...ROUTE, path, scope: undefined, mode: 'pass' })
const bulk = (...declare: string[]): Route => ({
  ...ROUTE,
  path: '/bulk',
  scope: undefined,
  declare,
})

const KEPT: Record<string, [before: Route[], after: Route[]]> = {
  'the first fenced route replaces one that passes': [[pass('/health')], [ROUTE]],
  'a route that passed begins to fence': [[pass(ROUTE.path)], [ROUTE]],
  'a route that passes replaces a fenced one': [[ROUTE], [pass('/health')]],
  'a route that passes is put before a fenced one': [[ROUTE], [pass('/jobs/search'), ROUTE]],
  'a route declares one more pattern': [[bulk('/a/{id}')], [bulk('/a/{id}', '/b/{id}')]],
}

for (const [name, [before, after]] of Object.entries(KEPT)) {
  test(`no scope is renamed if ${name}`, () => {
    assert.deepEqual(renamedRoutes(after, before), [])
  })
}

test('a fenced route that replaces another may rename its scopes, also in observe mode', () => {
  const after = [pass('/health'), { ...ROUTE, path: '/{kind}/{job}/**', scope: '/{job}' }]
  for (const mode of ['enforce', 'observe'] as const) {
    assert.deepEqual(renamedRoutes(after, [{ ...ROUTE, mode }]), ['/{kind}/{job}/**'])
  }
})
