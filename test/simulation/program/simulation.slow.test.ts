/** The short checks of the simulation. The long runs are in `test/system/simulation/simulation.slow.test.ts`. */
import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { test } from 'node:test'
import { Random } from '../../support/simulation/random.ts'
import { simulate } from './command.ts'
import { Coverage } from './coverage.ts'
import { drawFeatures, FEATURES } from './features.ts'
import { COVERING_SEEDS, createRandom } from '../../support/simulation/seeds.ts'
import { drawFixed, drawLimits, firstVersion, IRRELEVANT, settingsOf } from './settings.ts'

test('a few seeds that have every feature break no rule', async () => {
  const drawn = new Set(COVERING_SEEDS.flatMap((seed) => [...drawFeatures(createRandom(seed))]))
  assert.deepEqual(drawn, new Set(FEATURES))
  const { code, output } = await simulate('--seeds', COVERING_SEEDS.join())
  assert.equal(code, 0, output)
})

test('a wrong option is refused', async () => {
  for (const args of [
    ['--seed', 'x'],
    ['--defect', 'none'],
    ['--seeds', '1', '--seed', '2'],
    ['--rules', '1,x'],
    ['--aimed', '--unaimed'],
    ['--cases', 'none'],
    ['--cases', 'all', '--aimed'],
    ['--x'],
  ]) {
    assert.equal((await simulate(...args)).code, 2)
  }
})

test('a possible pair of features that never occurred is a gap, and an impossible one is not', () => {
  const coverage = new Coverage()
  for (const missing of ['move', 'kill']) {
    const features = new Set(
      FEATURES.filter((feature) => feature !== missing && feature !== 'single'),
    )
    coverage.add({
      features,
      cases: [],
      checks: new Map(),
      writes: 0,
      digest: '',
      violation: undefined,
    })
  }
  assert.ok(
    ['move with kill', 'single with kill', 'rule 2', 'overdue-write'].every((gap) =>
      coverage.gaps.includes(gap),
    ),
  )
  assert.ok(!['shared with sqlite', 'move with stop'].some((gap) => coverage.gaps.includes(gap)))
})

interface Schema {
  readonly properties: Readonly<Record<string, Schema>>
  readonly items: Schema
}

test('every route key, and every setting under fence and leases, is drawn or listed as irrelevant', () => {
  const { properties } = JSON.parse(readFileSync('config/fencing.schema.json', 'utf8')) as Schema
  const schemas = {
    'routes[]': properties['routes']?.items,
    fence: properties['fence'],
    leases: properties['leases'],
  }
  const drawn = Array.from({ length: 200 }, (_, seed) => {
    const random = new Random(seed)
    const features = drawFeatures(random)
    const version = firstVersion(drawLimits(random, features))
    const { routes, fence, leases } = settingsOf(drawFixed(random, features), version, 0)
    return { 'routes[]': routes, fence: [fence], leases: leases ? [leases] : [] } as Record<
      string,
      object[]
    >
  })
  const constant = Object.entries(schemas).flatMap(([section, schema]) => {
    const objects = drawn.flatMap((settings) => settings[section] ?? [])
    const isVaried = (key: string) =>
      new Set(objects.map((one) => JSON.stringify(Reflect.get(one, key)))).size > 1
    return Object.keys(schema?.properties ?? {}).flatMap((key) =>
      isVaried(key) ? [] : `${section}.${key}`,
    )
  })
  assert.deepEqual(constant.sort(), Object.keys(IRRELEVANT).sort())
})
