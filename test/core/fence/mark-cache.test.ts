import assert from 'node:assert/strict'
import { test } from 'node:test'
import fc from 'fast-check'
import { MarkCache } from '../../../src/core/fence/mark-cache.ts'
import { FIRST_ISSUED } from '../../../src/model/token.ts'

const LIMIT = 10

function createCache() {
  const dropped: string[] = []
  const cache = new MarkCache(LIMIT, 0, {
    isBusy: () => false,
    dropped: (scope) => dropped.push(scope),
  })
  const use = (scope: string) =>
    cache.get(scope) ??
    cache.set(scope, { token: FIRST_ISSUED, state: 'clear', spentBy: undefined })
  return { cache, dropped, use }
}

test('the mark cache keeps as many scopes as its limit if they are used in turn', () => {
  const { cache, dropped, use } = createCache()
  for (let round = 0; round < 4; round++) {
    for (let i = 0; i < LIMIT; i++) use(`/jobs/${i}`)
    if (round % 2 === 1) cache.rotate()
  }
  assert.deepEqual(dropped, [])
})

test('the mark cache stays bounded while the scopes that are used in turn get more', () => {
  const { cache, use } = createCache()
  for (let scopes = 1; scopes < 5 * LIMIT; scopes++) {
    for (let i = scopes; i > 0; i--) use(`/jobs/${i}`)
    assert.ok([...cache.entries()].length <= 1.5 * LIMIT)
  }
})

test('the mark cache lists each mark once, until it reports that mark as dropped', () => {
  const steps = fc.array(fc.integer({ min: 0, max: 2 * LIMIT }), { minLength: 200 })
  fc.assert(
    fc.property(steps, (numbers) => {
      const { cache, dropped, use } = createCache()
      const expected = new Set<string>()
      for (const number of numbers) {
        if (number === 0) cache.rotate()
        else use(`/jobs/${number}`)
        for (const scope of dropped.splice(0)) assert.ok(expected.delete(scope))
        if (number > 0) expected.add(`/jobs/${number}`)
        const listed = [...cache.entries()].map(([scope]) => scope)
        assert.deepEqual(listed.sort(), [...expected].sort())
      }
    }),
  )
})
