import assert from 'node:assert/strict'
import { test } from 'node:test'
import fc from 'fast-check'
import { stringify } from 'yaml'
import { formatDuration, MAX_DURATION_MS } from '../../src/base/duration.ts'
import { loadConfig } from '../../src/config/config.ts'
import { formatConfigError } from '../../src/config/errors.ts'
import { findUnexpanded } from '../../src/config/unexpanded.ts'

function load(text: string) {
  const loaded = loadConfig({ file: 'fencing.yaml', text, env: {}, flags: {} })
  if (!loaded.ok) assert.fail(loaded.errors.map(formatConfigError).join('\n'))
  return loaded
}

test('any valid configuration stays the same when it is printed and loaded again', () => {
  const maybe = <T>(arbitrary: fc.Arbitrary<T>) => fc.option(arbitrary, { nil: undefined })
  const durations = fc.integer({ min: 1, max: MAX_DURATION_MS }).map(formatDuration)
  const addresses = fc
    .tuple(
      fc.oneof(
        fc.domain(),
        fc.ipV4(),
        fc.ipV6().map((ip) => `[${ip}]`),
      ),
      fc.integer({ min: 1, max: 65535 }),
    )
    .map(([host, port]) => `${host}:${port}`)
  const segments = fc.oneof(
    fc.stringMatching(/^[A-Za-z0-9_~:@!$&'()+,="|é日 -]{0,8}[a-z0-9'":-]$/),
    fc.constantFrom('true', 'null', '5', '~', '- a', '| c', 'é'),
  )
  const routes = fc.record({
    kinds: maybe(fc.constantFrom({ id: '[a-z]{1,9}' }, { id: '\\d+|"x"' })),
    segments: fc.array(segments, { maxLength: 3 }),
    rest: fc.boolean(),
    methods: maybe(fc.subarray(['PUT', 'POST', 'MKCOL'], { minLength: 1 })),
    scope: maybe(fc.constantFrom('/{id}', 'x: {header.X} # y', '{query.a}', '{host}', "'{id}'")),
    missingToken: maybe(fc.constantFrom('reject', 'pass')),
    repeat: maybe(fc.constantFrom('many', 'once')),
    mode: maybe(fc.constantFrom('enforce', 'observe', 'pass')),
    caseInsensitive: maybe(fc.boolean()),
    allow: maybe(fc.subarray([';', '#', '%', '"', '\\', '|', '{'])),
  })
  const settings = fc.record({
    listen: maybe(addresses),
    clientTimeout: maybe(durations),
    shutdownTimeout: maybe(durations),
    upstream: fc.record({
      url: addresses.map((address) => `http://${address}`),
      responseTimeout: maybe(durations),
      maxConnections: maybe(fc.integer({ min: 1, max: 1_000_000 })),
    }),
    token: maybe(fc.record({ header: fc.constantFrom('X-Epoch', "a'b", '~', 'null', '5') })),
    store: maybe(
      fc.record({
        path: fc
          .string({ minLength: 1, unit: 'grapheme' })
          .filter((path) => path.trim() !== '' && findUnexpanded(path) === undefined),
        create: maybe(fc.constantFrom(false, 'always')),
        createUntil: maybe(fc.constant('2020-01-31T18:00:00+01:00')),
      }),
    ),
    fence: maybe(fc.record({ settle: maybe(durations), maxWaiting: maybe(fc.nat(1_000_000)) })),
    leases: maybe(
      fc.record({
        prefix: maybe(fc.constantFrom('/_fencing', '/a/b', '/x.y~z-1')),
        maxTtl: maybe(fc.integer({ min: 15_000, max: MAX_DURATION_MS }).map(formatDuration)),
        maxWaiting: maybe(fc.nat(1_000_000)),
      }),
    ),
    // The index keeps one route from hiding another.
    routes: fc.array(routes, { minLength: 1, maxLength: 4 }).map((all) =>
      all.map(({ kinds, segments, rest, ...route }, i) => ({
        ...route,
        segments: kinds,
        path: `/{id}/${[...segments, String(i)].join('/')}${rest ? '/**' : ''}`,
      })),
    ),
    unmatchedWrites: maybe(fc.constantFrom('reject', 'pass')),
    log: maybe(fc.record({ level: fc.constantFrom('trace', 'silent') })),
  })
  fc.assert(
    fc.property(settings, (content) => {
      const first = load(stringify(content))
      const again = load(stringify(first.settings, { lineWidth: 0 }))
      assert.deepEqual(again.config, first.config)
      assert.deepEqual(again.settings, first.settings)
    }),
  )
})
