const REPLICA_TESTS = [
  'fence/replica/protocol',
  'fence/replica/halt',
  'fence/replica/notification',
  'fence/replica/suspended-replica',
  'fence/replica/evicted',
  'fence/replica/replica',
]

/**
 * The files of the core, most important first, each with its nearest tests. The tests run in this order until one
 * fails, and a surviving mutant runs them all. So list few, and the cheapest first. `x` stands for `test/x.test.ts`.
 */
export const NEAREST_TESTS: Readonly<Record<string, readonly string[]>> = {
  'src/fence/fence.ts': ['fence/fence', 'fence/replica/work', 'fence/replica/evicted'],
  'src/fence/presences.ts': ['fence/fence', 'fence/replica/work'],
  'src/fence/once.ts': ['fence/fence'],
  'src/fence/mark-cache.ts': ['fence/fence', 'fence/replica/work'],
  'src/fence/pending.ts': ['fence/fence', 'fence/replica/work'],
  'src/fence/mark-lookup.ts': ['fence/fence'],
  'src/fence/ended-leases.ts': ['fence/ended-leases'],

  'src/fence/barrier.ts': ['fence/barrier', 'fence/several-scopes'],
  'src/fence/admission.ts': ['fence/several-scopes'],
  'src/fence/open-writes.ts': ['fence/several-scopes'],

  'src/fence/replica/replica.ts': REPLICA_TESTS,
  'src/fence/replica/next-action.ts': REPLICA_TESTS,
  'src/fence/replica/session.ts': REPLICA_TESTS,
  'src/fence/replica/election.ts': REPLICA_TESTS,
  'src/fence/replica/batch.ts': REPLICA_TESTS,
  'src/fence/replica/waits.ts': REPLICA_TESTS,
  'src/fence/replica/last-commit.ts': REPLICA_TESTS,
  'src/fence/replica/announcement.ts': REPLICA_TESTS,
  'src/fence/replica/health.ts': REPLICA_TESTS,
  'src/fence/replica/status.ts': REPLICA_TESTS,
  'src/fence/replica/peers.ts': [...REPLICA_TESTS, 'fence/replica/peers'],
  'src/fence/replica/suspend.ts': ['fence/replica/suspend'],

  'src/base/settle.ts': ['base/settle'],
  'src/proxy/plan.ts': ['proxy/plan'],
  'src/proxy/write.ts': ['proxy/write', 'fence/once', 'proxy/barrier'],
  'src/proxy/verify.ts': ['proxy/verify'],
  'src/routing/rules.ts': ['proxy/plan'],

  'src/lease/lease.ts': ['lease/lease', 'lease/leases'],
  'src/lease/leases.ts': ['lease/leases', 'lease/operations'],
  'src/lease/leader.ts': ['lease/leader'],
  'src/lease/terms.ts': ['lease/operations'],
  'src/lease/names.ts': ['lease/operations'],
  'src/lease/id.ts': ['lease/lease', 'lease/leases'],
  'src/lease/pruner.ts': ['lease/pruner'],
  'src/lease/operations.ts': ['lease/operations'],
  'src/lease/relay.ts': ['lease/leader'],
  'src/lease/leader-search.ts': ['lease/leader'],

  'src/fence/seal.ts': ['fence/seal'],
  'src/fence/scope-renames.ts': ['fence/reloads'],
  'src/fence/settle-time.ts': ['fence/reloads'],
  'src/fence/unsealed.ts': ['fence/seal'],
}
