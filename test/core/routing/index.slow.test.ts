/** Each index gives the same results as trying every route in order. */
import assert from 'node:assert/strict'
import { createHash } from 'node:crypto'
import { test } from 'node:test'
import fc from 'fast-check'
import type { Route } from '../../../src/config/config.ts'
import { parsePath } from '../../../src/config/pattern.ts'
import { MAX_ROUTES } from '../../../src/config/routes.ts'
import { readPath } from '../../../src/http/target.ts'
import { namingOf } from '../../../src/core/routing/naming.ts'
import { Routes } from '../../../src/core/routing/route.ts'
import { hides, knownPartOf, readingsIn, spanIn } from '../../../src/core/routing/shape.ts'
import { TemplateIndex } from '../../../src/core/routing/template-index.ts'
import { hiddenRoutes } from '../../../src/explain/routes/warnings.ts'
import { load } from '../../support/routing/configured.ts'

const RUNS = { numRuns: 300 }
const DEFAULTS = { scope: 's', missingToken: 'reject', repeat: 'many', mode: 'enforce' } as const

const segment = fc.constantFrom('a', 'A', 'b', 'ß', '*', '{N}', '{N**}', 'a{N}', '{N}a', 'a{N}.b')
const route = fc
  .tuple(fc.array(segment, { maxLength: 3 }), fc.boolean(), fc.boolean())
  .map(([segments, rest, caseInsensitive]): Route => {
    const named = segments.map((text, i) => text.replace('N', `n${i}`))
    return {
      ...DEFAULTS,
      allow: [],
      caseInsensitive,
      path: `/${[...named, ...(rest ? ['**'] : [])].join('/')}`,
    }
  })
  .filter(({ path }) => !('error' in parsePath(path)))
const lists = fc.array(route, { minLength: 20, maxLength: 40 })
const compile = (routes: Route[]) => new Routes({ routes, tokenHeader: 'fencing-token' })

test('the index finds the routes that match a path or one of its interpretations', () => {
  const text = fc.constantFrom(
    'a',
    'A',
    'b',
    'SS',
    '%C3%9F',
    'aa',
    'Ax.B',
    'ax.b',
    'a.b',
    'a;x',
    'a%2Fb',
  )
  const targets = fc.array(fc.array(text, { maxLength: 5 }), { minLength: 20 })
  const property = fc.property(lists, targets, (routes, paths) => {
    const { all, index } = compile(routes)
    for (const segments of paths) {
      const path = readPath(`/${segments.join('/')}`)
      assert.ok('segments' in path)
      assert.deepEqual(
        index.matching(path.segments),
        all.filter(({ shape }) => spanIn(shape, path.segments) !== 0),
      )
      const possible = (some: typeof all) =>
        some.filter(({ shape }) => readingsIn(shape, path) !== 'none')
      assert.deepEqual(possible(index.overlapping(...knownPartOf(path))), possible(all))
    }
  })
  fc.assert(property, RUNS)
})

test('every hidden route is found, with the first route that hides it', () => {
  const property = fc.property(lists.map(compile), (routes) => {
    const expected = routes.all.flatMap((later, i) => {
      const first = routes.all.slice(0, i).findIndex(({ shape }) => hides(shape, later.shape))
      return first === -1 ? [] : `routes[${i}] before routes[${first}].`
    })
    assert.deepEqual(
      hiddenRoutes(routes).map((warning) => warning.split('Put ')[1]),
      expected,
    )
  })
  fc.assert(property, RUNS)
})

/** The rule by which released versions choose the routes of a digest. */
function mayOverlap(one: string, other: string): boolean {
  const [a, b] = [parsePath(one), parsePath(other)]
  assert.ok('segments' in a && 'segments' in b)
  for (let i = 0; ; i++) {
    const [x, y] = [a.segments[i], b.segments[i]]
    if (x === undefined) return y === undefined || a.rest
    if (y === undefined) return b.rest
    if ('many' in x || 'many' in y) return true
    if ('text' in x && 'text' in y && x.text.toLowerCase() !== y.text.toLowerCase()) return false
  }
}

test('naming digests equal those that replicas of released versions announce', () => {
  const property = fc.property(lists, fc.boolean(), (routes, leases) => {
    const expected = routes.map(({ path }, i) => {
      const rules = routes
        .slice(0, i + 1)
        .filter((one) => mayOverlap(one.path, path))
        .map((one) => [one.path, one.methods, one.scope, one.segments, one.caseInsensitive])
      const hash = createHash('sha256').update(JSON.stringify([leases && 'sealed', rules]))
      return [path, hash.digest('base64url').slice(0, 12)]
    })
    assert.deepEqual(namingOf(routes, leases), Object.fromEntries(expected))
  })
  fc.assert(property, RUNS)
})

test('the template index finds the templates whose texts a scope has in order', () => {
  const text = (maxLength: number) => fc.string({ unit: fc.constantFrom('a', 'b', '/'), maxLength })
  const templates = fc.array(fc.array(text(2), { minLength: 1, maxLength: 3 }), { minLength: 20 })
  const property = fc.property(templates, text(8), (all, scope) => {
    const expected = all.filter((texts) => new RegExp(`^${texts.join('.*')}`).test(scope))
    assert.deepEqual(new TemplateIndex(all, (texts) => texts).candidates(scope), expected)
  })
  fc.assert(property, RUNS)
})

test('too many routes get one error that names the limit', () => {
  const loaded = load(Array.from({ length: MAX_ROUTES + 1 }, () => ({})))
  assert.ok(!loaded.ok)
  assert.equal(loaded.errors.length, 1)
  assert.match(JSON.stringify(loaded.errors), /20000 routes/)
})
