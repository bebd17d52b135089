/** Proxies that wait too briefly, or lose a mark at a change of the settings. Each is found by one case. */
import { mock } from 'node:test'
import type { ExchangeFacts } from '../../../../src/model/outcome.ts'
import { Election } from '../../../../src/core/fence/replica/election.ts'
import { Protocol } from '../../../../src/core/fence/replica/protocol.ts'
import { isOfKind, type FileKind, type StateFiles } from '../../../../src/core/hold/state-files.ts'
import { BufferedUpload } from '../../../../src/core/proxy/upstream/buffered-upload.ts'
import type { Outgoing } from '../../../../src/core/proxy/upstream/exchange.ts'
import { OverdueWrites } from '../../../../src/core/proxy/upstream/overdue.ts'
import { formatSessionInfo, type SessionInfo } from '../../../../src/core/store/metadata.ts'
import type { StoreRecord } from '../../../../src/core/store/record.ts'
import type { SharedStore, Store } from '../../../../src/core/store/store.ts'
import type { Position } from '../../../../src/model/position.ts'
import type { CASE_SEEDS } from '../../../support/simulation/seeds.ts'
import { withCalls } from '../../../support/store.ts'
import {
  BROKEN,
  endingWithStatus,
  FINAL,
  withFacts,
  withSend,
} from '../../torture/broken/variants.ts'
import { births } from '../births.ts'
import type { Defect } from '../defects.ts'
import type { Rule } from '../trace.ts'
import type { CaseName } from './cases.ts'

/** Its `patch` must use `mock`, so that it can be undone. */
export interface CaseDefect extends Defect {
  readonly case: CaseName
  /** It must break one of these. */
  readonly rules: readonly Rule[]
  /** Default: `replicas`. */
  readonly seed?: keyof typeof CASE_SEEDS
}

export function withSessionInfo(change: (info: SessionInfo) => SessionInfo) {
  const changed = (text: string | undefined) =>
    text === undefined ? undefined : formatSessionInfo(change(JSON.parse(text) as SessionInfo))
  return (store: Store) =>
    withCalls(store, {
      commit: (commit) =>
        store.commit({
          ...commit,
          opens: changed(commit.opens),
          metadata: changed(commit.metadata),
        }),
    })
}

/** Only the time after the end of the exchange counts. */
const sentLongAgo = (facts: ExchangeFacts): ExchangeFacts => ({ ...facts, lastSentAt: -Infinity })

/** `settle` is as long as `responseTimeout` in the case, so half of their sum is the larger of the two. */
const halvingCrashWait = withSessionInfo((info) => ({
  ...info,
  silenceMs: (info.silenceMs + info.sessionTtlMs) / 2,
}))

const forgettingLimit = withFacts(function forget(facts): ExchangeFacts {
  const { final } = facts
  return { ...facts, overdueUntil: undefined, final: final?.then(forget) }
})

const abortingWhole = withSend((forwarder, outgoing) =>
  Object.assign(forwarder.send(outgoing), { limitIfWhole: () => false }),
)

/** Takes the selected observed writes for ended once the API has responded. */
const ignoringObserved = (isSelected: (outgoing: Outgoing) => boolean) =>
  withFacts((facts, outgoing) =>
    outgoing.traffic === 'unfenced write' && isSelected(outgoing) ? FINAL : facts,
  )

function keepAllOverdue(): void {
  const keep = Reflect.get(OverdueWrites.prototype, 'keep')
  mock.method(
    OverdueWrites.prototype,
    'keep',
    function (this: OverdueWrites, ...[exchange]: Parameters<typeof keep>) {
      return keep.call(this, exchange, Infinity)
    },
  )
}

function recordOnlyCleanStops(): void {
  const draftLast = Reflect.get(Protocol.prototype, 'draftLast')
  mock.method(
    Protocol.prototype,
    'draftLast',
    function (this: Protocol, clean: boolean, settlingMs: number) {
      return clean ? draftLast.call(this, clean, settlingMs) : undefined
    },
  )
}

/** A new leader assumes that nobody has renewed a lease since the session of the last leader that it saw expired. */
function trustLastSight(): void {
  const expiries = new WeakMap<Election, number>()
  const follow = Reflect.get(Election.prototype, 'follow')
  mock.method(
    Election.prototype,
    'follow',
    function (this: Election, ...args: Parameters<typeof follow>) {
      follow.apply(this, args)
      const { leader } = this
      if (leader !== undefined) expiries.set(this, leader.since + leader.about.sessionTtlMs)
    },
  )
  mock.getter(Election.prototype, 'renewalsEndedAt', function (this: Election) {
    return expiries.get(this) ?? Infinity
  })
}

/** `change` gets the record that the proxy stores, and the one that this replaces. */
function withRecord(change: (record: StoreRecord, before: StoreRecord) => StoreRecord) {
  const parse = (text: string) => JSON.parse(text) as StoreRecord
  return (store: Store) =>
    withCalls(store, {
      swapRecord: (before, after, takesEnded) =>
        store.swapRecord(
          before,
          JSON.stringify(change(parse(after), parse(before ?? after))),
          takesEnded,
        ),
    })
}

const withoutFiles = (lost: FileKind) => (files: StateFiles) => ({
  ...files,
  list: (kind: FileKind) => (kind === lost ? Promise.resolve([]) : files.list(kind)),
})

const withoutHighestMark = (files: StateFiles): StateFiles => ({
  ...files,
  write(name, text) {
    if (!isOfKind('position', name)) return files.write(name, text)
    const position: Position = { ...(JSON.parse(text) as Position), highestMark: '0' }
    return files.write(name, JSON.stringify(position))
  },
})

const neverHalting = (store: Store) =>
  withCalls(store, { halt: () => Promise.resolve() } as Partial<SharedStore>)

const withoutBirth = (store: Store) =>
  withCalls(store, {
    readRecord: async () => ({ ...(await store.readRecord()), birth: undefined, isCopied: false }),
  })

/** With leases, a rename then seems to reach no mark. The check for lost marks lists single names, and still works. */
const listingNothing = (store: Store) =>
  withCalls(store, {
    list: (prefix, ...rest) => (prefix === '' ? Promise.resolve([]) : store.list(prefix, ...rest)),
  })

/** The old owner may write, or a new one may get its token. */
const STALE: readonly Rule[] = [5, 21]

/** The new owner may begin with a write or with a read. */
const TOO_EARLY: readonly Rule[] = [2, 21]

export const CASE_DEFECTS: Readonly<Record<string, CaseDefect>> = {
  'settle-replaces-timeout': {
    builders: withFacts(sentLongAgo),
    case: 'work-after-early-504',
    rules: TOO_EARLY,
  },
  'larger-of-two-after-crash': {
    store: halvingCrashWait,
    case: 'work-after-crash',
    rules: TOO_EARLY,
  },
  'five-seconds-after-202': {
    builders: withFacts(sentLongAgo),
    case: '202-without-settle',
    rules: TOO_EARLY,
  },
  'final-503': {
    builders: BROKEN['no settling after a 503'],
    case: '503-with-handler-running',
    rules: TOO_EARLY,
  },
  'final-408': {
    builders: endingWithStatus(408),
    case: 'timeouts-with-other-statuses',
    rules: TOO_EARLY,
  },
  'final-520': {
    builders: endingWithStatus(520),
    case: 'timeouts-with-other-statuses',
    rules: TOO_EARLY,
  },
  'every-500-quick': {
    builders: withFacts((facts) => ({ ...facts, respondedAfterMs: 0 })),
    case: 'timeouts-with-other-statuses',
    rules: TOO_EARLY,
  },
  'final-quick-500': {
    builders: endingWithStatus(500),
    case: 'work-after-quick-500',
    rules: TOO_EARLY,
  },
  'default-list-replaced': {
    builders: BROKEN['no settling after a 504'],
    case: 'lists-that-add',
    rules: TOO_EARLY,
  },
  'fence-list-replaced': {
    builders: endingWithStatus(429),
    case: 'lists-that-add',
    rules: TOO_EARLY,
  },
  'fence-overrides-route': {
    builders: endingWithStatus(503),
    case: 'settleAfter-over-noSettleAfter',
    rules: TOO_EARLY,
  },
  'queued-fin-taken-for-half-close': {
    patch: () => void mock.getter(BufferedUpload.prototype, 'mayHideDisconnect', () => false),
    case: 'client-leaves-during-wait',
    rules: [28],
  },
  'hangs-up-when-overdue': {
    builders: withSend((forwarder, outgoing) =>
      forwarder.send({ ...outgoing, overdue: undefined }),
    ),
    case: 'overdue-write',
    rules: [24],
  },
  'overdue-without-bound': { patch: keepAllOverdue, case: 'overdue-beyond-the-pool', rules: [24] },
  'surplus-overdue-forgotten': {
    builders: forgettingLimit,
    case: 'overdue-beyond-the-pool',
    rules: [24],
  },
  'overdue-forgotten-at-stop': {
    builders: forgettingLimit,
    case: 'overdue-across-stop',
    rules: [24],
  },
  'overdue-forgotten-at-unclean-stop': {
    patch: recordOnlyCleanStops,
    case: 'overdue-across-unclean-stop',
    rules: [24],
  },
  'cut-off-write-forgotten': {
    builders: forgettingLimit,
    case: 'write-cut-off-by-stop',
    rules: [24],
  },
  'rename-forgets-overdue': {
    builders: forgettingLimit,
    case: 'rename-by-restart-while-overdue',
    rules: [24],
  },
  'rename-aborts-whole-body': {
    builders: abortingWhole,
    case: 'rename-during-whole-body',
    rules: [22],
  },
  'observed-unawaited': {
    builders: ignoringObserved(() => true),
    case: 'enforce-by-reload',
    rules: [25],
  },
  'tokenless-unawaited': {
    builders: ignoringObserved(({ req }) => !('fencing-token' in req.headers)),
    case: 'enforce-without-token',
    rules: [25],
  },
  'observing-unannounced': {
    store: withSessionInfo((info) => ({ ...info, unfenced: undefined })),
    case: 'enforce-by-rolling-update',
    rules: [25],
  },
  'observing-file-ignored': {
    files: withoutFiles('observing'),
    case: 'enforce-after-outage',
    rules: [25],
  },
  'routes-unrecorded': {
    store: withRecord((record) => ({ ...record, routes: [] })),
    case: 'stale-after-rename-by-new-pods',
    rules: [26],
  },
  'acceptances-uncounted': {
    store: withRecord((record) => ({ ...record, accepted: 0 })),
    case: 'acceptance-used-again',
    rules: [26],
  },
  'leases-excuse-any-rename': {
    store: listingNothing,
    case: 'earlier-routes-return',
    rules: [26],
    seed: 'sqliteWithLeases',
  },
  'outdated-sight-of-leader': {
    patch: trustLastSight,
    case: 'longer-session-ttl',
    rules: [7],
    seed: 'replicasWithLeases',
  },
  'position-file-ignored': {
    files: withoutFiles('position'),
    case: 'rollback-while-down',
    rules: STALE,
    seed: 'sqliteWithLeases',
  },
  'loss-kept-from-other-replicas': {
    store: neverHalting,
    case: 'rollback-while-down',
    rules: STALE,
  },
  'any-resume-ends-a-loss': {
    files: withoutHighestMark,
    case: 'resume-in-lost-generation',
    rules: STALE,
  },
  'id-kept-after-rollback': {
    store: withRecord((record, { id }) => ({ ...record, id })),
    case: 'observing-after-rollback',
    rules: STALE,
    seed: 'sqlite',
  },
  'copied-file-unnoticed': {
    patch: () => void mock.method(births, 'get', () => 1n),
    case: 'archive-restored',
    rules: STALE,
    seed: 'sqliteWithLeases',
  },
  'dump-unnoticed': { store: withoutBirth, case: 'dump-restored', rules: STALE },
}
