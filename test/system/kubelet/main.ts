/**
 * The cases of `npm run test:kubelet`. Each start of a sidecar costs most of a minute, so the cases of a sample share
 * its Pods. Each case first restores the Pods that it needs, and writes to jobs of its own.
 *
 * When you add a case:
 * - Measure times in the guest, because its clock falls behind the host's.
 * - Keep the API server's egress selector, or it will dial Pod addresses on the host's network.
 * - Pods have no DNS and cannot pull images, so avoid the tag `latest`.
 * - Read logs with `Workload`, because Kubernetes drops those of a deleted Pod.
 */
import { describe } from 'node:test'
import { testChangeOfStore } from './change-store.ts'
import { startCluster } from './cluster.ts'
import { testCompose } from './compose.ts'
import { testFirstStart } from './first-start.ts'
import { testInjector } from './injector.ts'
import { testLockNames } from './lock-names.ts'
import { testPostgres } from './postgres.ts'
import { testSqlite } from './sqlite.ts'
import { shared } from './suite.ts'
import { testUpgrade } from './upgrade.ts'

describe('Kubernetes', () => {
  const cluster = shared(startCluster)
  describe('the first start', () => testFirstStart(cluster))
  describe('the injector’s chart', () => testInjector(cluster))
  describe('the SQLite sample', () => testSqlite(cluster))
  describe('the PostgreSQL sample', () => testPostgres(cluster))
  describe('a change of the store', () => testChangeOfStore(cluster))
  describe('lock names', () => testLockNames(cluster))
  // This suite comes last, because it removes the injector.
  describe('the upgrade from the last release', () => testUpgrade(cluster))
})

describe('the Compose sample', testCompose)
