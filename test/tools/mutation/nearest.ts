const REPLICA_TESTS = [
  'fence/replica/protocol',
  'fence/replica/halt',
  'fence/replica/notification',
  'fence/replica/suspended-replica',
  'fence/replica/evicted',
  'fence/replica/replica',
]

const SQLITE_TESTS = [
  'store/sqlite/crash',
  'store/sqlite/statements.slow',
  'store/sqlite/sqlite.slow',
  'store/maintenance.slow',
]

const POSTGRES_TESTS = [
  'system/store/postgres/postgres.slow',
  'system/store/postgres/concurrency',
  'system/store/postgres/standby',
  'system/store/postgres/damage',
  'system/store/postgres/faults.slow',
]

const ETCD_TESTS = [
  'system/store/etcd/etcd.newest',
  'system/store/etcd/concurrency',
  'system/store/etcd/faults.slow',
]

const RECENT_WRITES_TESTS = ['admin/findings/recent-writes', 'admin/findings/counted-writes']

const RECORDS_TESTS = [
  'telemetry/records/restore',
  'telemetry/records/route-record',
  'telemetry/records/reclassify',
  'telemetry/records/retention',
  'telemetry/records/adapt',
  'admin/findings/route-table',
  'admin/findings/deployment',
  'admin/findings/streaks',
  'admin/findings/refusals',
  'admin/findings/times',
]

/**
 * The files to mutate, most important first, each with its nearest tests. The tests run in this order until one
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
  'src/fence/replica/protocol.ts': REPLICA_TESTS,
  'src/fence/replica/loop.ts': REPLICA_TESTS,
  'src/fence/replica/renewal.ts': ['fence/replica/renewal'],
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
  'src/fence/legacy/unsealed.ts': ['fence/seal'],

  'src/store/sqlite/restore.ts': [
    'store/sqlite/restore',
    'store/sqlite/wal.slow',
    'store/legacy/sqlite/location.slow',
    'store/sqlite/restore.slow',
  ],
  'src/store/legacy/sqlite/merge.ts': [
    'store/legacy/sqlite/merge',
    'store/legacy/sqlite/location.slow',
  ],
  'src/store/sqlite/merge-marks.ts': ['store/legacy/sqlite/merge', 'store/maintenance.slow'],
  'src/store/sqlite/worker.ts': SQLITE_TESTS,
  'src/store/reset.ts': ['store/reset', 'store/maintenance.slow'],
  'src/store/resume.ts': ['store/resume', 'store/unfinished'],
  'src/store/migrate.ts': [
    'store/migrate',
    'store/unfinished',
    'store/migrate.slow',
    'store/maintenance.slow',
  ],
  'src/store/command-session.ts': ['store/reset', 'store/migrate.slow'],
  'src/store/migration-marker.ts': ['store/unfinished'],
  'src/store/sessions.ts': ['store/resume'],
  'src/store/maintenance.ts': ['store/legacy/sqlite/merge', 'store/maintenance.slow'],
  'src/store/prune.ts': ['store/maintenance.slow', 'cli/prune.slow'],
  'src/store/sqlite/maintenance.ts': ['store/legacy/sqlite/merge', 'store/maintenance.slow'],
  'src/store/sqlite/sqlite.ts': SQLITE_TESTS,
  'src/store/sqlite/file.ts': ['store/sqlite/refusals.slow', 'store/sqlite/sqlite.slow'],
  'src/store/sqlite/complete.ts': ['store/sqlite/refusals.slow', 'store/sqlite/sqlite.slow'],
  'src/store/sqlite/wal.ts': ['store/sqlite/wal.slow', 'store/sqlite/stamp.slow'],
  'src/store/sqlite/stamp.ts': ['store/sqlite/stamp.slow'],
  'src/store/legacy/sqlite/location.ts': ['store/legacy/sqlite/location.slow'],
  'src/store/sqlite/backup.ts': ['store/sqlite/backup-sync', 'store/sqlite/backup'],

  'src/store/postgres/postgres.ts': POSTGRES_TESTS,
  'src/store/postgres/commit-json.ts': POSTGRES_TESTS,
  'src/store/postgres/session.ts': POSTGRES_TESTS,
  'src/store/postgres/recovery.ts': [...POSTGRES_TESTS, 'system/store/migrate'],
  'src/store/legacy/postgres/imported-seals.ts': [...POSTGRES_TESTS, 'system/store/migrate'],
  'src/store/postgres/maintenance.ts': ['system/store/maintenance'],
  'src/store/legacy/postgres/gate.ts': ['system/store/legacy/postgres/upgrade'],
  'src/store/legacy/postgres/merge.ts': [
    'system/store/legacy/postgres/merge',
    'system/store/legacy/postgres/upgrade',
  ],
  'src/store/legacy/postgres/merge-floor.ts': [
    'system/store/legacy/postgres/merge',
    'system/store/legacy/postgres/upgrade',
  ],

  'src/store/etcd/etcd.ts': ETCD_TESTS,
  'src/store/etcd/raise.ts': ETCD_TESTS,
  'src/store/etcd/steps.ts': ETCD_TESTS,
  'src/store/etcd/txn.ts': ETCD_TESTS,
  'src/store/etcd/wanted.ts': ETCD_TESTS,
  'src/store/etcd/reader.ts': ETCD_TESTS,
  'src/store/etcd/records.ts': ETCD_TESTS,
  'src/store/etcd/recovery.ts': ETCD_TESTS,
  'src/store/etcd/upkeep.ts': ETCD_TESTS,
  'src/store/etcd/maintenance.ts': ['system/store/maintenance', 'system/store/etcd/concurrency'],

  'src/server/reload.ts': ['server/reload', 'server/reload-waits'],
  'src/server/settings.ts': [
    'server/reload-waits',
    'server/reload',
    'server/legacy',
    'lease/names',
  ],
  'src/server/fixed-settings.ts': ['server/fixed-settings'],
  'src/server/certificates.ts': ['server/certificates', 'server/reload'],
  'src/server/client-keys.ts': ['server/client-keys'],
  'src/server/serve.ts': ['server/stop', 'server/reload'],
  'src/server/lifecycle.ts': ['server/start', 'server/stop', 'server/reload'],
  'src/server/drain.ts': ['server/drain'],

  // Never list the files that choose which processes get a signal: child.ts, proc.ts, processes.ts and the watchdog's.
  // Their mutants could end any process of the user.
  'src/cli/commands/run/run.ts': ['cli/run/lifecycle.slow', 'cli/run/run.slow'],
  'src/cli/commands/run/ownership.ts': ['cli/run/ownership', 'cli/run/lifecycle.slow'],
  'src/cli/commands/run/resend.ts': ['cli/run/forwarder'],
  'src/cli/commands/run/forwarder.ts': ['cli/run/forwarder', 'cli/run/forwarder.slow'],

  'src/admin/findings/conclude.ts': [
    'admin/findings/conclude',
    'admin/findings/scopes',
    'admin/findings/sources',
    'admin/findings/replica-settings',
    'admin/findings/names',
    'admin/findings/proxies',
  ],
  'src/admin/findings/recent-writes.ts': RECENT_WRITES_TESTS,
  'src/admin/findings/counted-writes.ts': RECENT_WRITES_TESTS,
  'src/admin/findings/deployment.ts': ['admin/findings/deployment'],
  'src/admin/findings/streaks.ts': ['admin/findings/streaks', ...RECENT_WRITES_TESTS],
  'src/admin/findings/refusals.ts': ['admin/findings/refusals'],
  'src/admin/findings/wrong-marks.ts': ['admin/findings/wrong-marks', 'admin/findings/refusals'],
  'src/admin/findings/times.ts': ['admin/findings/times'],
  'src/admin/findings/lost-marks.ts': ['admin/findings/conclude'],
  'src/admin/findings/below-floor.ts': ['admin/findings/conclude'],
  'src/admin/findings/conditions.ts': ['admin/findings/conclude'],
  'src/admin/findings/metric.ts': ['admin/findings/conclude'],
  'src/admin/findings/sources.ts': ['admin/findings/sources'],
  'src/admin/findings/delays.ts': ['admin/findings/sources'],
  'src/admin/findings/scopes.ts': ['admin/findings/scopes'],
  'src/admin/findings/replica-settings.ts': ['admin/findings/replica-settings'],
  'src/admin/findings/invalid.ts': ['admin/findings/invalid'],
  'src/admin/findings/names.ts': ['admin/findings/names'],
  'src/admin/findings/proxies.ts': ['admin/findings/proxies'],
  'src/admin/findings/route-table.ts': ['admin/findings/route-table'],
  'src/admin/findings/evidence.ts': ['admin/findings/refusals', ...RECENT_WRITES_TESTS],

  'src/telemetry/records/recorder.ts': [
    ...RECORDS_TESTS,
    'admin/findings/conclude',
    'admin/findings/invalid',
    'admin/findings/proxies',
    'admin/findings/counted-writes',
    'telemetry/records/passed',
    'telemetry/records/recorder',
  ],
  'src/telemetry/records/recent.ts': [
    'telemetry/records/recent',
    'telemetry/records/restore',
    ...RECENT_WRITES_TESTS,
  ],
  'src/telemetry/records/route-record.ts': RECORDS_TESTS,
  'src/telemetry/records/adapt.ts': [
    'telemetry/records/adapt',
    'admin/findings/deployment',
    'admin/findings/streaks',
  ],
  'src/telemetry/records/reclassify.ts': [
    'telemetry/records/reclassify',
    'telemetry/records/retention',
    'admin/findings/refusals',
  ],
  'src/telemetry/records/refusal-table.ts': [
    'telemetry/records/refusal-table',
    'telemetry/records/reclassify',
  ],
  'src/telemetry/records/result.ts': ['telemetry/records/result'],
  'src/telemetry/records/retention.ts': ['telemetry/records/retention'],
  'src/telemetry/records/last-seen.ts': ['telemetry/records/last-seen'],
  'src/telemetry/records/passed.ts': ['telemetry/records/passed', 'admin/findings/refusals'],
  'src/telemetry/records/below-floor.ts': [
    'telemetry/records/below-floor',
    'admin/findings/conclude',
  ],
  'src/telemetry/records/invalid.ts': ['admin/findings/invalid', 'telemetry/records/retention'],
  'src/telemetry/records/names.ts': ['telemetry/records/names', 'admin/findings/names'],
  'src/telemetry/records/keeper.ts': ['telemetry/records/keeper'],
  'src/telemetry/records/stored.ts': ['telemetry/records/restore', 'telemetry/records/keeper'],
  'src/server/record-settings.ts': [
    'server/record-settings',
    'telemetry/records/adapt',
    'admin/findings/deployment',
    'admin/findings/streaks',
  ],
}
