import assert from 'node:assert/strict'
import { test } from 'node:test'
import { routesOf } from '../../../src/cli/output/check.ts'
import { hiddenRoutes, nestedScopes, startWarnings } from '../../../src/explain/routes/warnings.ts'
import { configured, load } from '../../support/routing/configured.ts'

const PARENT = { path: '/projects/{id:int}/**' }
const CHILD = { path: '/projects/{p}/jobs/{j}/**' }
const declare = ['/projects/{p:int}/jobs/{j:int}']

const NESTED = {
  'default scopes': [CHILD, PARENT],
  'paths, whatever the scopes are called': [{ ...CHILD, scope: 'job-{j}' }, PARENT],
  'names, whatever the paths are': [
    { path: '/job', scope: 'p:{query.p}:job:{query.j}' },
    { ...PARENT, scope: 'p:{id}' },
  ],
  'names with hyphens': [
    { path: '/job', scope: 'p-{query.p}-job-{query.j}' },
    { ...PARENT, scope: 'p-{id}' },
  ],
  'paths with a format': [{ path: '/projects/{p}/jobs/{j}.json' }, { path: '/projects/{p}.json' }],
  'declared scopes': [{ path: '/graphql', declare }, PARENT],
  'members of a collection that can be deleted': [PARENT, { path: '/projects' }],
}
for (const [name, routes] of Object.entries(NESTED)) {
  test(`one warning for nested ${name}`, () => {
    assert.match(
      nestedScopes(configured(...routes)).join('\n'),
      /^the scope \S+ of routes\[0\] is nested in the scope \S+ of routes\[1\].*$/,
    )
  })
}

const SEPARATE = {
  'the parent is the scope of both': [{ ...CHILD, scope: '/projects/{p}' }, PARENT],
  'the DELETE declares the children': [
    CHILD,
    { path: '/projects/{p}', methods: ['DELETE'], scope: '/projects/{p}', declare },
    PARENT,
  ],
  'the collection only creates': [{ path: '/projects', methods: ['POST'] }, PARENT],
  'a literal replaces the name': [{ path: '/projects/templates/{id}' }, PARENT],
  'the child passes': [{ ...CHILD, mode: 'pass' }, PARENT],
  'the scopes are siblings': [PARENT, { path: '/projects-old/{p}/jobs/{j}' }, { path: '/**' }],
}
for (const [name, routes] of Object.entries(SEPARATE)) {
  test(`no warning if ${name}`, () => assert.deepEqual(nestedScopes(configured(...routes)), []))
}

/** `prefixes` are the scopes of the client billing, if there is one. */
function warningsOf(routes: object[], ...prefixes: string[]): string {
  const loaded = load(routes)
  assert.ok(loaded.ok)
  const billing = { name: 'billing', keyFile: 'key', scopes: prefixes }
  const config = { ...loaded.config, clients: prefixes.length === 0 ? undefined : [billing] }
  return startWarnings(config, routesOf(config)).join('\n')
}

const JOBS = { path: '/jobs/{job:int}/**' }
const NAMES = { path: '/**', declare: ['nightly', 'backup/{repo}', '/invoices/{id:int}'] }
const GRAPHQL = { path: '/graphql', declare: ['/jobs/{job:int}'] }

test('a route that declares many paths gets a warning after a route by path', () => {
  for (const routes of [
    [JOBS, NAMES],
    [{ ...JOBS, caseInsensitive: true }, NAMES],
    [JOBS, { ...NAMES, path: '/{path**}' }],
    [{ path: '/api/jobs/{job}' }, { ...NAMES, path: '/api/**' }],
  ])
    assert.match(warningsOf(routes), /^routes\[1\] .* that routes\[0\] \S+ misses.*$/)
})

test('a route that declares many paths gets a warning if a limited client can use it', () => {
  const warning = /^clients limits the scopes of billing, but not its paths.* routes\[0\].*$/
  for (const prefix of ['/invoices', '/invoices/7', 'nightly', 'backup', 'backup/web1/'])
    assert.match(warningsOf([NAMES], prefix), warning, prefix)
  assert.match(warningsOf([{ ...NAMES, path: '/payroll/{id}' }], '/invoices'), warning)
})

test("a client's prefix that covers no allowed name gets a warning", () => {
  for (const prefix of ['/nightly', 'invoices', 'back', 'nightly/a'])
    assert.match(warningsOf([NAMES], prefix), /^clients\[0\].scopes\[0\] .* covers no allowed.*$/)
})

test('the documented ways to declare get no warning', () => {
  assert.equal(warningsOf([{ path: '/search', mode: 'pass' }, NAMES], '/'), '')
  assert.equal(warningsOf([GRAPHQL, NAMES]), '')
  assert.equal(warningsOf([JOBS, GRAPHQL], '/jobs'), '')
  assert.equal(warningsOf([JOBS, { ...NAMES, path: '/admin/**' }], '/jobs'), '')
  assert.equal(warningsOf([JOBS, { ...NAMES, scope: '/' }], '/invoices'), '')
})

test('the advice to move a route before one with waits of its own says to keep them', () => {
  const adviceFor = (waits: object) =>
    hiddenRoutes(configured({ path: '/jobs/{job}/**', ...waits }, { path: '/jobs/import' })).join()
  assert.match(adviceFor({ settle: '2m' }), /Copy settle and settleAfter to it/)
  assert.match(adviceFor({}), /before routes\[0\]\.$/)
})
