/** Each stored format is written by a commit of its time, and then opened by this build. */
import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { test, type TestContext } from 'node:test'
import { pathToFileURL } from 'node:url'
import type { ScopeList, ScopeView } from '../../../src/diagnostics/views.ts'
import type { FileSettings } from '../../../src/config/config.ts'
import { getJson, told } from '../../support/admin/ask.ts'
import { historyWritten } from '../../support/cli/operator.ts'
import { leased, release as releaseLease, renew, type Leased } from '../../support/lease/asks.ts'
import { NO_ETCD, startEtcd } from '../../support/stores/etcd/server.ts'
import { startPostgres, WITHOUT_POSTGRES } from '../../support/stores/postgres/server.ts'
import { startUpstream, temporaryFolder, until, write } from '../../support/harness.ts'
import { startProgram, type Started } from '../../support/program.ts'
import { CLI } from '../../support/built.ts'
import { lackingHistory, REPLICA_RELEASES } from '../../support/releases.ts'
import { isReady } from '../replicas/fleet.ts'
import { cliAt } from './commits.ts'
import { releasesToTest } from '../../support/full-run.ts'

const NO_HISTORY = lackingHistory()

const HIGH = '3.9223372036854775806'
const UNICODE = { path: '/jobs/%C3%A9' }
const ONCE = { path: '/once/1' }
const scope = '/jobs/17'

/** Starts proxies of any version on one store. */
async function siteOf(t: TestContext, store?: FileSettings['store']) {
  const { url } = await startUpstream(t)
  const folder = await temporaryFolder(t)
  const routes = [{ path: '/jobs/{job}/**' }, { path: '/once/{job}', repeat: 'once' as const }]
  const start = async (cli: string, extra: Partial<FileSettings> = {}) => {
    const settings = { routes, fence: { settle: '100ms' }, ...(store && { store }), ...extra }
    const proxy = await startProgram(t, url, { cli, folder, settings })
    await until(() => isReady(proxy))
    // Some commits are ready before their lease service is.
    if (extra.leases) await until(async () => (await renew(proxy.port, 'none')).status === 410)
    return proxy
  }
  return { folder, start }
}

async function stop({ child, ended }: Started, signal: NodeJS.Signals = 'SIGTERM'): Promise<void> {
  child.kill(signal)
  await ended
}

async function marksOf(proxy: Started) {
  const { scopes } = await getJson<ScopeList>(proxy, '/scopes')
  return scopes.map(({ scope, mark, raisedAt, holder }) => ({ scope, mark, raisedAt, holder }))
}

async function assertLeaseGoesOn(
  { port }: Started,
  { lease, token }: Pick<Leased, 'lease' | 'token'>,
) {
  const renewed = told(await renew(port, lease)) as Leased
  assert.deepEqual([renewed.token, renewed.ttl], [token, '1h'])
  assert.equal((await write(port, token)).status, 200)
  assert.equal((await releaseLease(port, lease)).status, 204)
  assert.equal((await leased(port, { scope })).number, '2')
}

/** Stores marks, a spent token and a lease with `commit`, and expects all of them from this build. */
async function upgrade(
  t: TestContext,
  commit: string,
  signal: NodeJS.Signals,
  store?: FileSettings['store'],
) {
  const { start } = await siteOf(t, store)
  const cli = await cliAt(t, commit)
  const hasLeases = !['81fa296', 'f419e0c'].includes(commit)
  let old = await start(cli)
  assert.equal((await write(old.port, HIGH, UNICODE)).status, 200)
  assert.equal((await write(old.port, 5, ONCE)).status, 200)
  const hasHistory = REPLICA_RELEASES.some((release) => release === commit)
  if (hasHistory) await historyWritten(old)
  if (hasLeases) {
    await stop(old)
    old = await start(cli, { leases: {} })
  }
  const grant = hasLeases && (await leased(old.port, { scope, holder: 'a', ttl: '1h' }))
  const marks = await marksOf(old)
  if (hasHistory) await historyWritten(old)
  const { raisedBy, history = [] } = await getJson<Partial<ScopeView>>(old, '/scopes/once/1')
  assert.equal(history.length > 0, hasHistory)
  await stop(old, signal)

  const leasing = await start(CLI, { leases: {} })
  assert.deepEqual(await marksOf(leasing), marks)
  const view = await getJson<ScopeView>(leasing, '/scopes/once/1')
  assert.deepEqual([view.raisedBy, view.history], [raisedBy, history])
  if (grant) await assertLeaseGoesOn(leasing, grant)
  await stop(leasing)

  const { port } = await start(CLI)
  const responses = [
    await write(port, '3.1', UNICODE),
    await write(port, HIGH, UNICODE),
    await write(port, 5, ONCE),
    await write(port, 6, ONCE),
  ]
  assert.deepEqual(
    responses.map(({ headers }) => headers['fencing-result']),
    ['stale', 'accepted', 'repeated', 'accepted'],
  )
}

// f495a14 lacks a source file, and has the same store as 81fa296.
const SQLITE = [
  [1, '81fa296'],
  [2, '05c7c57'],
  [3, '79ee77d'],
  [4, 'f419e0c'],
  [4, '469c08e'],
  [5, '1beb8d5'],
  ...releasesToTest(REPLICA_RELEASES).map((release) => [6, release] as const),
] as const

for (const [version, commit] of SQLITE) {
  test(`SQLite ${version} opens whole after a crash of ${commit}`, { skip: NO_HISTORY }, (t) =>
    upgrade(t, commit, 'SIGKILL'),
  )
}

/** `release` prunes a scope, which gives the store its newest format. This build goes on above the pruned token. */
async function upgradePruned(t: TestContext, release: string, store?: FileSettings['store']) {
  const { start } = await siteOf(t, store)
  const old = await start(await cliAt(t, release), { leases: { pruneAfter: '1s' } })
  const finished = await leased(old.port, { scope: '/jobs/finished' })
  await releaseLease(old.port, finished.lease)
  const grant = await leased(old.port, { scope, holder: 'a', ttl: '1h' })
  await stop(old)
  const pruning = await start(await cliAt(t, release), { leases: { pruneAfter: '1s' } })
  await until(() => pruning.events('pruned').length > 0)
  const marks = await marksOf(pruning)
  await stop(pruning)

  const current = await start(CLI, { leases: {} })
  assert.deepEqual(await marksOf(current), marks)
  assert.equal((await write(current.port, finished.token, { path: finished.scope })).status, 409)
  assert.equal((await leased(current.port, { scope: finished.scope })).number, '2')
  await assertLeaseGoesOn(current, grant)
}

test('SQLite 7 opens whole', { skip: NO_HISTORY }, (t) => upgradePruned(t, '9f8180e'))

test('etcd', { skip: NO_HISTORY || NO_ETCD }, async (t) => {
  const store = { type: 'etcd', endpoints: (await startEtcd(t)).endpoints } as const
  for (const release of releasesToTest(REPLICA_RELEASES)) {
    await t.test(`1 of ${release} opens whole`, (t) =>
      upgrade(t, release, 'SIGTERM', { ...store, prefix: `/${release}/` }),
    )
  }
  await t.test('2 opens whole', (t) => upgradePruned(t, '9f8180e', store))
})

test('PostgreSQL', { skip: NO_HISTORY || WITHOUT_POSTGRES }, async (t) => {
  const server = await startPostgres(t)
  const { url } = server
  await t.test('4 opens whole', (t) => upgradePruned(t, '9f8180e', { type: 'postgres', url }))
  for (const release of releasesToTest(REPLICA_RELEASES)) {
    await t.test(`3 of ${release} opens whole`, (t) =>
      upgrade(t, release, 'SIGTERM', { type: 'postgres', url, schema: `of_${release}` }),
    )
  }
  await t.test('2 opens whole', (t) =>
    upgrade(t, '5834b90', 'SIGTERM', { type: 'postgres', url, schema: 'two' }),
  )

  // That commit has the store, but no setting that selects it.
  await t.test('1 opens whole', async (t) => {
    const module = new URL('store/postgres-schema.js', pathToFileURL(await cliAt(t, '5e11802')))
    const early = (await import(module.href)) as { postgresSchema(name: string): string }
    await server.sql(early.postgresSchema('one'))
    const lease = 'A'.repeat(22)
    const steps = [
      { does: 'raise', place: 1, rises: true, scope, lease, holder: 'a', ttl: 3_600_000 },
      { does: 'raise', place: 2, rises: true, scope: ONCE.path, token: '5', spender: 'a' },
    ]
    const commits = [
      { opens: '{}', leads: {} },
      { steps },
      { buries: [{ session: 'old', number: 3 }] },
    ]
    for (const [i, commit] of commits.entries()) {
      const json = JSON.stringify({ session: 'old', number: i + 1, answered: i, ...commit })
      await server.sql(`SELECT one.commit('${json}')`)
    }

    const { start } = await siteOf(t, { type: 'postgres', url, schema: 'one' })
    const leasing = await start(CLI, { leases: {} })
    await assertLeaseGoesOn(leasing, { lease, token: '1' })
    await stop(leasing)
    assert.equal(
      (await write((await start(CLI)).port, 5, ONCE)).headers['fencing-result'],
      'repeated',
    )
  })
})

for (const release of releasesToTest(REPLICA_RELEASES)) {
  test(`a backup of ${release} is restored`, { skip: NO_HISTORY }, async (t) => {
    const [from, to] = [await siteOf(t), await siteOf(t)]
    const cli = await cliAt(t, release)
    await write((await from.start(cli)).port, HIGH)
    const file = `${from.folder}/backup.db`
    execFileSync(process.execPath, [cli, 'backup', file, '--data', from.folder], { stdio: 'pipe' })
    const env = {
      FENCING_PROXY_FENCE_SETTLE: '0s',
      FENCING_PROXY_UPSTREAM_URL: 'http://127.0.0.1:9000',
      FENCING_PROXY_SCOPE: '/a',
    }
    execFileSync(process.execPath, [CLI, 'restore', file, '--data', to.folder], {
      stdio: 'pipe',
      env,
    })
    assert.equal((await marksOf(await to.start(CLI)))[0]?.mark, HIGH)
  })
}
