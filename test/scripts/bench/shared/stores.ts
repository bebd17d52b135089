import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { FIRST_ISSUED } from '../../../../src/model/token.ts'
import { EtcdConnection } from '../../../../src/stores/etcd/connection.ts'
import { keysBelow, writeLease, writeMark } from '../../../../src/stores/etcd/records.ts'
import { inGroups, put } from '../../../../src/stores/etcd/txn.ts'
import { postgresSchema } from '../../../../src/stores/postgres/schema.ts'
import { createSharedStore } from '../../../support/new-store.ts'
import { startEtcd } from '../../../support/stores/etcd/server.ts'
import { startPostgres } from '../../../support/stores/postgres/server.ts'
import type { Lifetime } from '../../../support/lifetime.ts'
import type { SharedStore } from '../../../system/replicas/fleet.ts'

/** A server with one fence in it. */
export interface StoreServer {
  /** With its version. */
  readonly name: string
  readonly pid: number
  readonly settings: SharedStore
  /** Counts its transactions that have written. */
  transactions(): Promise<number>
  /** Gives each finished scope a lease that lasts a day. */
  leaseAll(): Promise<unknown>
  /** The size after the server's own routine maintenance. */
  size(): Promise<{ marks: number; bytes: number }>
}

const DAY_MS = 86_400_000

/** `finished` is the number of marks that it has from the start. */
export type StartStore = (t: Lifetime, finished: number) => Promise<StoreServer>

export async function postgres(t: Lifetime, finished: number) {
  const server = await startPostgres(t, { shared_buffers: '128MB', full_page_writes: 'on' })
  const [about] = await server.sql(`${postgresSchema('fence')}
    INSERT INTO fence.marks (scope, mark) SELECT '/jobs/' || i || '-done', 1 FROM generate_series(1, ${finished}) i;
    SELECT split_part(version(), ' ', 2) AS version`)
  await server.sql('VACUUM ANALYZE fence.marks')
  const number = async (sql: string) => Number((await server.sql(`SELECT (${sql}) AS n`))[0]?.['n'])
  const store: StoreServer = {
    name: `PostgreSQL ${String(about?.['version'])}`,
    pid: parseInt(readFileSync(`${server.folder}/postmaster.pid`, 'latin1')),
    settings: { type: 'postgres', url: server.url, schema: 'fence' },
    transactions: () => number('txid_snapshot_xmax(txid_current_snapshot())'),
    leaseAll: () =>
      server.sql(`INSERT INTO fence.leases SELECT scope, mark, scope, 'worker', ${DAY_MS}, now(), now(), true FROM fence.marks;
        ANALYZE fence.leases`),
    async size() {
      await server.sql('VACUUM fence.marks, fence.presences, fence.leases, fence.sessions')
      return {
        marks: await number('SELECT count(*) FROM fence.marks'),
        bytes: await number('SELECT sum(pg_total_relation_size(relid)) FROM pg_stat_user_tables'),
      }
    },
  }
  await createSharedStore(store.settings)
  return { ...store, server }
}

export async function etcd(t: Lifetime, finished: number): Promise<StoreServer> {
  const cluster = await startEtcd(t, {
    args: ['--heartbeat-interval=100', '--election-timeout=500'],
  })
  const [member] = cluster.members
  assert.ok(member?.pid !== undefined)
  const settings = { endpoints: cluster.endpoints, prefix: '/fence/' }
  await createSharedStore({ type: 'etcd', ...settings })
  const { marks, leases } = keysBelow(settings.prefix)
  const connection = new EtcdConnection(settings)
  t.after(() => connection.close())
  const putAll = async (folder: string, valueOf: (scope: string) => string) => {
    for (let first = 0; first < finished; first += 1_000) {
      const scopes = Array.from({ length: 1_000 }, (_, i) => `/jobs/${first + i}-done`)
      const puts = scopes.map((scope) => put(folder + scope, valueOf(scope)))
      await connection.txn({ success: inGroups(puts) }, 30_000)
    }
  }
  const now = Date.now()
  await putAll(marks, () => writeMark(FIRST_ISSUED, now))
  const lease = {
    token: FIRST_ISSUED,
    holder: 'worker',
    ttlMs: DAY_MS,
    grantedAt: now,
    renewedAt: now,
  }
  const metric = async (name: string) => {
    const text = await (await fetch(`${member.endpoint}/metrics`)).text()
    return Number(new RegExp(`^etcd_${name} (.*)`, 'm').exec(text)?.[1])
  }
  const versions = (await (await fetch(`${member.endpoint}/version`)).json()) as {
    etcdserver: string
  }
  return {
    name: `etcd ${versions.etcdserver}`,
    pid: member.pid,
    settings: { type: 'etcd', ...settings },
    transactions: () => metric('server_proposals_committed_total'),
    leaseAll: () => putAll(leases, (scope) => writeLease({ ...lease, scope, id: scope })),
    async size() {
      await cluster.ctl('compact', '--physical', String(await cluster.revision()))
      const { count = 0 } = JSON.parse(
        await cluster.ctl('get', '--prefix', marks, '--limit=1', '-w', 'json'),
      ) as { count?: number }
      // The quota applies to this size.
      return { marks: count, bytes: await metric('mvcc_db_total_size_in_bytes') }
    },
  }
}
