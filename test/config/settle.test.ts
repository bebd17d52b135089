import assert from 'node:assert/strict'
import { test } from 'node:test'
import { loadConfig } from '../../src/config/config.ts'

const flags = { upstream: 'http://127.0.0.1:9000', scope: ['/a'] }

test('the default settle is printed as auto, which means the default and does not do for a shared store', () => {
  const env = { FENCING_PROXY_FENCE_SETTLE: 'auto' }
  const [unset, auto] = [loadConfig({ env: {}, flags }), loadConfig({ env, flags })]
  assert.ok(unset.ok && auto.ok)
  assert.equal(unset.settings.fence?.settle, 'auto')
  assert.deepEqual(auto.config, unset.config)
  const shared = loadConfig({ env: { ...env, FENCING_PROXY_STORE_TYPE: 'postgres' }, flags })
  assert.deepEqual(shared.ok || shared.errors.map(({ path }) => path), ['fence.settle'])
})
