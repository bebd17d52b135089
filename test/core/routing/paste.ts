/** Loads suggested routes as a user would paste them. */
import assert from 'node:assert/strict'
import { routesOf } from '../../../src/cli/output/check.ts'
import { loadConfig, type Config } from '../../../src/config/config.ts'
import { configWarnings } from '../../../src/config/warnings.ts'
import { RequestHeaders } from '../../../src/http/headers.ts'
import { Planner } from '../../../src/core/proxy/plan.ts'
import { tokenHeaderOf } from '../../../src/core/proxy/token-header.ts'
import { LeasableScopes } from '../../../src/core/routing/leasable.ts'
import { suggestRoutes } from '../../../src/explain/suggest/suggest.ts'
import type { UnroutedWrite } from '../../../src/explain/suggest/writes.ts'
import { hiddenRoutes, nestedScopes } from '../../../src/explain/routes/warnings.ts'

export const UUID = '0b1e6c52-7d0a-4c3e-9f55-2a6d1c8e4b70'
export const ALL = "{ path: '/**' }"

export function load(routes: readonly string[]): Config {
  // A file needs at least one route.
  if (routes.length === 0) return { ...load([ALL]), routes: [] }
  const text = `routes:\n${routes.map((route) => `  - ${route}\n`).join('')}`
  const flags = { upstream: 'http://127.0.0.1:9000' }
  const loaded = loadConfig({ file: 'fencing.yaml', text, env: {}, flags })
  if (!loaded.ok) assert.fail(`${text}${JSON.stringify(loaded.errors)}`)
  return loaded.config
}

export function resolverOf(config: Config) {
  const planner = new Planner(config, routesOf(config), tokenHeaderOf(config))
  return ({ method, path, isUpgrade }: UnroutedWrite) =>
    planner.resolve({ method, target: path, isUpgrade, headers: new RequestHeaders([]) })
}

/** Pastes the suggestions after `existing`, or in their place, and checks what must hold for all of them. */
export function paste(writes: readonly UnroutedWrite[], existing: readonly string[] = []) {
  const suggested = suggestRoutes(writes, load(existing))
  const { replacement, unroutable } = suggested
  const routes = replacement === undefined ? suggested.routes : [replacement]
  const lines = routes.map(({ route }) => route)
  const config = load(replacement === undefined ? [...existing, ...lines] : lines)
  const compiled = routesOf(config)
  const resolve = resolverOf(config)
  assert.ok(lines.length <= 6)
  assert.deepEqual([...configWarnings(config), ...hiddenRoutes(compiled)], [])
  assert.ok(new Set(routes.map(({ kind }) => kind)).size <= 1)
  for (const { route, kind, scope } of routes) {
    assert.match(route, /^[ -~]+$/)
    if (kind === 'declared') assert.equal(scope, undefined)
    else assert.equal(new LeasableScopes(() => compiled).find(scope ?? ''), scope ?? '')
  }
  for (const write of writes) {
    const isListed = unroutable.some((one) => one.write === write)
    const message = `${write.method} ${write.path}: ${lines.join()}`
    assert.equal(resolve(write).kind === 'write', !isListed, message)
  }
  const isReplacement = replacement !== undefined
  return { routes, lines, unroutable, resolve, isReplacement, nested: nestedScopes(compiled) }
}
