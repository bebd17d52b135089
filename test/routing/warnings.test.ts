import assert from 'node:assert/strict'
import { test } from 'node:test'
import { nestedScopes } from '../../src/routing/warnings.ts'
import { configured } from './configured.ts'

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
