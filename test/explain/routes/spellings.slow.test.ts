/** Paths, queries, headers, declarations and leases must give one resource one scope. */
import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { test } from 'node:test'
import fc from 'fast-check'
import { routesOf } from '../../../src/cli/output/check.ts'
import type { Config, Route } from '../../../src/config/config.ts'
import { RequestHeaders } from '../../../src/http/headers.ts'
import { Planner } from '../../../src/core/proxy/plan.ts'
import { tokenHeaderOf } from '../../../src/core/proxy/token-header.ts'
import { LeasableScopes } from '../../../src/core/routing/leasable.ts'
import { spellingWarnings } from '../../../src/explain/routes/spellings.ts'
import { load } from '../../support/routing/configured.ts'

/** The routes below give these keys their forms. */
const BY_FORM = 'by form'

/** The values of every route key. Each route draws its own. */
const KEYS: Record<keyof Route, typeof BY_FORM | readonly unknown[]> = {
  path: BY_FORM,
  scope: BY_FORM,
  declare: BY_FORM,
  segments: [{ v: '[a-z.]+' }, { v: '[^.]+' }],
  methods: [['PUT'], ['PUT', 'GET']],
  allow: [['.'], ['.', '/'], Array.from('/\\;?#%"<>[]^`{|}.'), Array.from('/\\;?#%')],
  paths: ['strict', 'literal'],
  caseInsensitive: [true],
  mode: ['observe', 'pass'],
  missingToken: ['pass'],
  missingScope: ['pass'],
  staleStatus: [412],
  forwardToken: ['verbatim'],
  repeat: ['once'],
  settle: ['1s'],
  settleAfter: [[202]],
  noSettleAfter: [[503]],
  onTakeover: ['finish'],
  buffer: ['1MB'],
}

test('the property below draws every route key', () => {
  const schema = JSON.parse(readFileSync('config/fencing.schema.json', 'utf8')) as {
    properties: { routes: { items: { properties: object } } }
  }
  const keys = Object.keys(schema.properties.routes.items.properties)
  assert.deepEqual(Object.keys(KEYS).sort(), keys.sort())
})

/** Every way to name `v`. The manual asks for one type in all of them. */
function formsOf(type: string, [before, after]: readonly [string, string]): object[] {
  const typed = type === '**' ? '' : type
  const scope = (value: string) => `${before}{${value}}${after}`
  return [
    { path: `/path/{v${type}}${type === '**' ? '' : '/**'}`, scope: scope('v') },
    { path: `/suffix/{v${typed}}.json`, scope: scope('v') },
    { path: '/query', scope: scope(`query.v${typed}`) },
    { path: '/header', scope: scope(`header.V${typed}`) },
    { path: '/bulk', declare: [scope(`v${after === '' && before === '/z/' ? type : typed}`)] },
  ]
}

/** Adds each drawn key that is valid on this route. */
function withKeys(form: object, drawn: object): object {
  return Object.entries(drawn).reduce((route, [key, value]: [string, unknown]) => {
    const wider = { ...route, [key]: value }
    return value !== undefined && load([wider]).ok ? wider : route
  }, form)
}

/** The scopes in which the ways fence a write to `value`, and the one that a lease has. */
function namesOf(config: Config, value: string, spelled: string): string[] {
  const routes = routesOf(config)
  const planner = new Planner(config, routes, tokenHeaderOf(config))
  const fenced = (target: string, ...more: string[]) => {
    const headers = new RequestHeaders(['Fencing-Token', '1', ...more])
    const plan = planner.plan({ method: 'PUT', target, headers, isUpgrade: false })
    return 'claims' in plan ? [plan.claims[0].scope] : []
  }
  const encoded = encodeURIComponent(value)
  const isLong = config.routes[0]?.path.endsWith('**}') === true
  const written = [
    ...fenced(`/path/${isLong ? encoded.replaceAll('%2F', '/') : encoded}`),
    ...fenced(`/suffix/${encoded}.json`),
    ...fenced(`/query?v=${encoded}`),
    ...fenced('/header', 'V', Buffer.from(value).toString('latin1')),
    ...fenced('/bulk', 'Fencing-Token-Scope', encodeURIComponent(spelled)),
  ]
  const scopes = new LeasableScopes(() => routes)
  for (const scope of written) assert.equal(scopes.find(scope), scope, `cannot lease ${scope}`)
  const leased = scopes.find(spelled)
  return leased === undefined ? written : [...written, leased]
}

const VALUES = [
  ...'a a.b a.b. a.. .a A A. 17 17. 017 a/b a./b. a/b. a;b a;b. a%b a|b. é. e\u0301 e\u0301. ａ a．'.split(
    ' ',
  ),
  'a b',
  'a ',
  '0B4E28BA-2fa1-11d2-883f-0016d3cca427',
  '0b4e28ba-2fa1-11d2-883f-0016d3cca427.',
]

test('paths, declarations and leases name scopes alike, for every route key', () => {
  const keys = fc.record(
    Object.fromEntries(
      Object.entries(KEYS).flatMap(([key, values]) => {
        if (values === BY_FORM) return []
        const freq = key === 'allow' ? 5 : 2
        const drawn = fc.option(fc.constantFrom(...values), { nil: undefined, freq })
        // Otherwise few sets of routes would all fence, or agree on case.
        const isRare = key === 'mode' || key === 'caseInsensitive'
        return [[key, isRare ? fc.oneof(drawn, fc.constant(undefined)) : drawn]]
      }),
    ),
  )
  let compared = 0
  fc.assert(
    fc.property(
      fc.constantFrom('', '', '**', ':int', ':uuid'),
      fc.constantFrom<[string, string]>(['/z/', ''], ['/z/', '/x'], ['z-', ':x']),
      fc.array(keys, { minLength: 5, maxLength: 5 }),
      fc.constantFrom({}, { caseInsensitive: false }, { caseInsensitive: true }),
      (type, around, drawn, shared) => {
        const loaded = load(
          formsOf(type, around).map((form, i) => withKeys(form, { ...drawn[i], ...shared })),
        )
        assert.ok(loaded.ok)
        const warnings = spellingWarnings(routesOf(loaded.config)).join()
        for (const value of VALUES) {
          // Routes that differ in case are not refused, so the start has to warn of them.
          if (warnings.includes('ignores case') && /[A-Z\uff00-\uffef]/.test(value)) continue
          const names = namesOf(loaded.config, value, around.join(value))
          assert.ok(new Set(names).size <= 1, `${value} is ${names.join(' and ')}`)
          if (names.length > 1) compared++
        }
      },
    ),
    { numRuns: 100 },
  )
  assert.ok(compared > 200, String(compared))
})
