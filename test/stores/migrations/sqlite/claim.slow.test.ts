/** A sidecar on a claim whose root has the store of an earlier build. Folders of the claim stand for the mounts. */
import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { existsSync, mkdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { test, type TestContext } from 'node:test'
import { parse, parseAllDocuments } from 'yaml'
import type { Pod } from '../../../../src/tools/kubernetes/model/pod.ts'
import { SqliteStore } from '../../../../src/stores/sqlite/sqlite.ts'
import { CLI } from '../../../support/built.ts'
import { stop } from '../../../support/cli/operator.ts'
import { temporaryFolder } from '../../../support/folder.ts'
import { startUpstream } from '../../../support/upstream.ts'
import { containerOf, parsePod, podOf } from '../../../support/kubernetes/samples.ts'
import { runProgram, SHORTEST_WAIT_ENV } from '../../../support/program.ts'
import { expectedOf, unpack } from '../../../support/stores/fixtures.ts'
import { QUIET } from '../../../support/stores/session.ts'
import { ONCE, siteOf, UNICODE } from '../../../support/stores/site.ts'
import { assertLeaseGoesOn, clockOf, resultOf } from '../whole.ts'

const IN_ROOT = 'sqlite/2-05c7c57'
const IN_FOLDER = 'beside-root/70fe8ff'

function command(args: readonly string[], input = '', env = process.env): string {
  return execFileSync(process.execPath, [CLI, ...args], {
    input,
    env,
    encoding: 'utf8',
    stdio: 'pipe',
  })
}

function injected(): Pod {
  const pod = podOf({ annotations: { steering: 'named-port' } })
  return parsePod(parse(command(['inject', '-f', '-'], JSON.stringify(pod))))
}

function sample(name: string): Pod {
  const documents = parseAllDocuments(readFileSync(`deploy/kubernetes/${name}.yaml`, 'utf8'))
  const objects = documents.map((one) => one.toJS() as { spec: { template?: unknown } })
  return parsePod(objects.find(({ spec }) => spec.template !== undefined)?.spec.template)
}

/** Returns the data directory and the variables of the Pod's sidecar, on a new claim. */
async function claimOf(t: TestContext, pod: Pod, inRoot: string) {
  const root = await temporaryFolder(t)
  unpack(inRoot, root, 'fence.db')
  const { volumeMounts, env } = containerOf(pod, 'fencing-proxy')
  const sourceOf = (path: unknown) => {
    const mount = volumeMounts?.find(({ mountPath }) => mountPath === path)
    return mount && join(root, mount.subPath ?? '')
  }
  const folder = sourceOf('/var/lib/fencing-proxy') ?? assert.fail('no data directory')
  mkdirSync(folder, { recursive: true })
  const variables = (env ?? []).map(
    ({ name, value }) => [name, sourceOf(value) ?? String(value)] as const,
  )
  return { root, folder, env: { ...Object.fromEntries(variables), ...clockOf(expectedOf(inRoot)) } }
}

for (const [name, podOfSample] of Object.entries({
  injector: injected,
  StatefulSet: () => sample('statefulset'),
  Deployment: () => sample('deployment-classic'),
})) {
  test(`${name}: the marks and the crash of a store in the claim's root count`, async (t) => {
    const { folder, env } = await claimOf(t, podOfSample(), IN_ROOT)
    const proxy = await (await siteOf(t, { folder })).start(CLI, { fence: { settle: '10m' } }, env)
    assert.equal(await resultOf(proxy, '3.1', UNICODE.path), 'stale')
    assert.ok((await proxy.scopes()).settlingMs > 0)
    assert.deepEqual(proxy.events('store_created'), [])
  })
}

test("no store is created while another process uses the one in the claim's root", async (t) => {
  const { root, folder, env } = await claimOf(t, injected(), IN_ROOT)
  const other = await SqliteStore.open({ path: join(root, 'fence.db'), create: false }, QUIET)
  const early = await runProgram(t, (await startUpstream(t)).url, {
    folder,
    env,
    withoutStore: true,
  })
  const { code } = await early.ended
  await other.close()
  assert.equal(code, 1)
  assert.match(early.stderr, /in use by another process/)
  assert.equal(existsSync(join(folder, 'fence.db')), false)
})

test("the stores in a claim's root and folder are merged, for commands too", async (t) => {
  const { folder, env } = await claimOf(t, injected(), IN_ROOT)
  unpack(IN_FOLDER, folder)
  const proxy = await (await siteOf(t, { folder })).start(CLI, {}, env)
  assert.equal(await resultOf(proxy, 4, ONCE.path), 'stale')
  assert.equal(await resultOf(proxy, 5, ONCE.path), 'repeated')
  assert.equal(await resultOf(proxy, 8, '/once/2'), 'stale')
  assert.equal(await resultOf(proxy, 9, '/once/2'), 'repeated')
  assert.match(command(['scopes', '--data', folder]), /\/once\/1 +5/)
  command(['backup', join(folder, 'backup.db'), '--data', folder])
  await stop(proxy)
  command(
    ['restore', join(folder, 'backup.db'), '--current', '--data', folder],
    '',
    SHORTEST_WAIT_ENV,
  )
})

for (const inRoot of [IN_ROOT, 'sqlite/6-70fe8ff']) {
  test(`a lease of ${inRoot} in a claim's root keeps its scope, but its token is refused`, async (t) => {
    const { folder, env } = await claimOf(t, injected(), inRoot)
    unpack(IN_FOLDER, folder)
    const proxy = await (await siteOf(t, { folder })).start(CLI, { leases: {} }, env)
    await assertLeaseGoesOn(proxy, expectedOf(IN_FOLDER).held, true)
    await assertLeaseGoesOn(proxy, expectedOf(inRoot).held, false)
  })
}
