/** Short rounds of the torture test's mode without faults. Each does its operations once. */
import assert from 'node:assert/strict'
import { rm } from 'node:fs/promises'
import { describe, test, type TestContext } from 'node:test'
import { lackingGateways } from '../simulation/torture/routine/gateways.ts'
import { report, titleOf } from '../simulation/torture/routine/report.ts'
import { runRound } from '../simulation/torture/routine/run.ts'
import { CLIENTS, OPERATIONS, type Round } from '../simulation/torture/routine/settings.ts'
import { NO_ETCD } from '../stores/etcd/server.ts'
import { WITHOUT_POSTGRES } from '../stores/postgres/server.ts'
import { lacking } from '../support/needs.ts'
import { lackingHistory } from '../support/releases.ts'

const COMMON = {
  seconds: 1,
  seed: 7,
  workers: 3,
  // These rounds share a busy machine. A session that lapses there would be a fault of the store,
  // which the promise excludes. The TTL of leases and `shutdownTimeout` have their defaults.
  times: { longestRequestMs: 2_000, shutdownDelayMs: 5_000, sessionTtl: '40s' },
  // `name-by-restart` restarts every proxy in turn, so it also stands for these two.
  operations: OPERATIONS.filter((name) => name !== 'restart' && name !== 'rolling-update'),
}

// No replica has direct workers here. They need its session within 5 s of its start, and a busy
// machine can use that time up.
// prettier-ignore
const ROUNDS = [
  { store: 'postgres', replicas: 2, leases: 'sidecar', access: 'gateway', tls: true,  clients: ['run', 'javascript'] },
  { store: 'etcd',     replicas: 2, leases: 'outside', access: 'gateway', tls: false, clients: ['run'] },
  { store: 'sqlite',   replicas: 1, leases: 'outside', access: 'gateway', tls: false, clients: ['run'] },
  { store: 'sqlite',   replicas: 1, leases: 'outside', access: 'direct',  tls: false, clients: ['run'], workers: 1, operations: ['restart'] },
] as const

const ALL_CLIENTS: Round = {
  ...COMMON,
  store: 'sqlite',
  replicas: 1,
  leases: 'sidecar',
  access: 'direct',
  tls: true,
  clients: CLIENTS,
  workers: CLIENTS.length,
}

const LANGUAGES = ['/usr/bin/python3', '/usr/bin/go', '/usr/bin/javac']

const skip =
  WITHOUT_POSTGRES ||
  NO_ETCD ||
  lackingGateways() ||
  lacking(LANGUAGES, 'python3 golang-go default-jdk-headless')

// This round runs alone. With the default TTL, its only proxy must start again within 10 s.
test(`${titleOf(ALL_CLIENTS)}: no job fails`, { skip }, () => assertPasses(ALL_CLIENTS))

describe('routine operations', { concurrency: 3, skip }, () => {
  for (const setup of ROUNDS) {
    const round: Round = { ...COMMON, ...setup }
    test(`${titleOf(round)}: no job fails`, () => assertPasses(round))
  }

  const control = { skip: lackingHistory() }

  test('the control: a further name fails a job at 0.5.0', control, async (t) => {
    const round: Round = {
      ...COMMON,
      ...ROUNDS[1],
      operations: ['name-by-restart'],
      release: '72849e7',
    }
    assert.match(await runUntilViolation(t, round), /Older replicas name the scopes/)
  })

  test('the control: a stop resets the request after a download at 0.6.0', control, async (t) => {
    const round: Round = { ...COMMON, ...ROUNDS[3], release: '1d4d0ba' }
    assert.match(await runUntilViolation(t, round), /after a download, which did not reach the API/)
  })
})

async function assertPasses(round: Round): Promise<void> {
  const outcome = await runRound(round)
  assert.deepEqual(outcome.violations, [], report(round, outcome))
  // Few requests are sent at the instant of closing, so more resets have another cause. But a
  // busy machine can delay the request after each staged download until that instant.
  const byChance = outcome.resets.filter(({ request }) => request?.afterDownload === undefined)
  assert.ok(byChance.length <= 2, report(round, outcome))
}

/** Resolves to the messages of the violations. */
async function runUntilViolation(t: TestContext, round: Round): Promise<string> {
  // The time is only a limit, because the first violation ends the round.
  const { violations, folder } = await runRound({ ...round, seconds: 600 })
  assert.ok(folder !== undefined, 'no job has failed')
  t.after(() => rm(folder, { recursive: true }))
  return violations.map(({ message }) => message).join('\n')
}
