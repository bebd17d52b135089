import assert from 'node:assert/strict'
import { writeFile } from 'node:fs/promises'
import path from 'node:path'
import { test, type TestContext } from 'node:test'
import { loadConfig } from '../../src/config/config.ts'
import { STORE_TYPES } from '../../src/config/store.ts'
import { configWarnings } from '../../src/config/warnings.ts'
import { temporaryFolder } from '../support/folder.ts'

const flags = { upstream: 'http://127.0.0.1:9000', scope: ['/a'] }

test('the default settle is printed as auto, which means the default', () => {
  const env = { FENCING_PROXY_FENCE_SETTLE: 'auto' }
  const [unset, auto] = [loadConfig({ env: {}, flags }), loadConfig({ env, flags })]
  assert.ok(unset.ok && auto.ok)
  assert.equal(unset.settings.fence?.settle, 'auto')
  assert.deepEqual(auto.config, unset.config)
})

test('no store needs settle', () => {
  for (const type of STORE_TYPES) {
    const loaded = loadConfig({ env: { FENCING_PROXY_STORE_TYPE: type }, flags })
    const needsSettle = !loaded.ok && loaded.errors.some(({ path }) => path === 'fence.settle')
    assert.equal(needsSettle, false, type)
  }
})

/** The warnings about a file with these settings. */
async function warningsOf(t: TestContext, settings: object, given: object = {}): Promise<string[]> {
  const file = path.join(await temporaryFolder(t), 'fencing.json')
  await writeFile(file, JSON.stringify({ routes: [{ path: '/a' }], ...settings }))
  const loaded = loadConfig({ file, env: {}, flags: { upstream: flags.upstream, ...given } })
  assert.ok(loaded.ok)
  return configWarnings(loaded.config)
}

test('a short list and a short settle get no warning', async (t) => {
  assert.deepEqual(await warningsOf(t, { fence: { settle: '1s', settleAfter: [201] } }), [])
})

test('a status in both lists of one place gets a warning', async (t) => {
  const both = { settleAfter: [202], noSettleAfter: [202, 503] }
  assert.deepEqual(await warningsOf(t, { routes: [{ path: '/a', ...both }] }), [
    'routes[0] has 202 in both settleAfter and noSettleAfter, so it settles. Remove it from one list.',
  ])
})

test('the warning of --observe says how to enforce', async (t) => {
  const [warning = ''] = await warningsOf(t, {}, { observe: true })
  assert.match(warning, /To enforce, restart without the flag/)
})
