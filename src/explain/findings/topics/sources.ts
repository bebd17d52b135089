/**
 * What the replicas say about themselves: their store, their history, their settings and their
 * conditions.
 */
import { unique } from '../../../base/lists.ts'
import { LASTING_MS, type TroubleCode } from '../../../evidence/trouble.ts'
import { remedyOf } from '../../../model/condition-kinds.ts'
import { inSequence } from '../../remedies/advice.ts'
import { remedyFor } from '../../remedies/remedies.ts'
import { differingSettings } from '../../routes/fencing-settings.ts'
import { adviseOnDraining } from '../../scope/unending.ts'
import { UNKNOWN_ADDRESS, type Overview } from '../../views.ts'
import { listFirst, readable, sentence, timeLeft, zonedTime } from '../../words.ts'
import {
  isoTime,
  latest,
  routeRecords,
  type Evidence,
  type Recorded,
  type ReplicaReport,
} from '../evidence.ts'
import type {
  Finding,
  LastingCondition,
  MarksLost,
  ModesDiffer,
  SettlingAfterCrash,
  SourceUnreadable,
  StoreFailing,
} from '../finding.ts'
import { atReplica, describeWays, MAX_ERROR_LENGTH, type Described } from '../wording.ts'

export interface Failure {
  /** Stays the same for as long as one source keeps failing. */
  readonly key: string
  /** The failure needs action once it has lasted this long. Infinite if it ends by itself. */
  readonly toleratedMs: number
}

type FailingSource = Omit<StoreFailing, 'severity'> | Omit<SourceUnreadable, 'severity'>

export function* judgeSources(evidence: Evidence): Iterable<Finding> {
  const { lasting, sessions = [], settlingMs, now } = evidence
  for (const { key, toleratedMs, facts } of failuresIn(evidence)) {
    const needsAction = toleratedMs === 0 || lasting?.has(key) === true
    yield { ...facts, severity: needsAction ? 'action' : 'warning' }
  }
  if (settlingMs === 0) return
  const silent = unique(sessions.flatMap(({ isSilent, address = [] }) => (isSilent ? address : [])))
  const replicas = silent.length > 0 ? silent : undefined
  yield {
    kind: 'settling_after_restart',
    severity: 'warning',
    until: isoTime(now + settlingMs),
    replicas,
  }
}

/** The stores, histories and replicas that have failed in this check. */
export function failuresIn(evidence: Evidence): (Failure & { readonly facts: FailingSource })[] {
  const { reports, replicas } = evidence
  const sources = [
    ...reports.flatMap(failingAt),
    ...replicas.flatMap(({ address: replica, trouble }): FailingSource[] =>
      trouble === undefined ? [] : [{ kind: 'replica_unreadable', replica, trouble }],
    ),
  ]
  return sources.map((facts) => ({
    key: `${facts.kind} ${facts.replica}`,
    toleratedMs: toleratedMsOf(facts, evidence),
    facts,
  }))
}

function failingAt(report: Recorded['reports'][number]): FailingSource[] {
  const { replica, storeTrouble, storeCode, historyTrouble, historyCode } = report
  const sources: FailingSource[] = []
  if (storeTrouble !== undefined)
    sources.push({ kind: 'store_failing', replica, trouble: storeTrouble, code: storeCode })
  if (historyTrouble !== undefined)
    sources.push({
      kind: 'history_unreadable',
      replica,
      trouble: historyTrouble,
      code: historyCode,
    })
  return sources
}

function toleratedMsOf(facts: FailingSource, evidence: Evidence): number {
  const { kind, replica, code } = facts
  const { config, reports, sessions = [] } = evidence
  // A replica that stops closes its port first, and keeps its session until its writes have ended.
  const stopMs = config.shutdownTimeoutMs + LASTING_MS
  if (kind === 'replica_unreadable') {
    const there = sessions.filter(({ address = UNKNOWN_ADDRESS }) => address === replica)
    // The replica has just left, or it has died and the others will evict it.
    if (there.every(({ isSilent }) => isSilent)) return Infinity
    return replica === UNKNOWN_ADDRESS ? 0 : stopMs
  }
  if (code === 'stop') return Infinity
  if (code === 'slow') return LASTING_MS
  if (code !== 'start' && code !== 'handover') return 0
  const startMs = code === 'handover' ? stopMs : LASTING_MS
  // The replica has run for at least the age of its settings. So a single check can tell that its
  // start is overdue. The metric relies on that, because it does not track failures over time.
  const ageMs = reports.find((report) => report.replica === replica)?.fencing.ageMs ?? 0
  return ageMs >= startMs ? 0 : startMs
}

/** The title and the text of a failure that may still end by itself. */
const DELAYS: Partial<Record<TroubleCode, readonly [string, string]>> = {
  stop: ['A proxy is stopping.', 'new requests are refused'],
  start: ['A proxy is starting.', 'writes are refused until the store has responded'],
  handover: [
    'A proxy is starting.',
    'writes are refused until another process has closed the store',
  ],
  slow: ['The store is slow.', 'new owners may have to wait'],
}

const STORE_REMEDIES: Partial<Record<TroubleCode, string>> = {
  start: 'store_silent',
  slow: 'store_silent',
  silent: 'store_silent',
  handover: 'store_locked',
  unreadable_setting: 'unreadable_setting',
}

export function describeStore(finding: StoreFailing, overview: Overview): Described {
  const { code } = finding
  const where = placeOf(finding, overview)
  if (code === 'marks_lost') {
    const text = sentence(`${where}writes are refused, because stale ones could pass`)
    return { title: 'The store has lost marks.', text, advice: remedyFor(code, { overview }) }
  }
  if (code === 'no_store' || code === 'backup' || code === 'migrated') {
    return {
      title: 'The proxy has no store, and refuses fenced writes.',
      text: sentence(where + readable(finding.trouble, MAX_ERROR_LENGTH)),
      advice: remedyFor(code, { overview }),
    }
  }
  const delay = finding.severity === 'action' ? undefined : DELAYS[code]
  if (delay !== undefined) {
    const [title, text] = delay
    return {
      title,
      text: sentence(where + text),
      advice: code === 'stop' ? [] : remedyFor('delay'),
    }
  }
  return {
    title: 'The store cannot be used.',
    text: sentence(where + readable(finding.trouble, MAX_ERROR_LENGTH)),
    advice: remedyFor(STORE_REMEDIES[code] ?? 'store_error'),
  }
}

/** A halted store does not know what it lacks. `marks_lost` does, and so has better steps. */
export function repeatsLoss({ code }: StoreFailing, other: Finding): boolean {
  return code === 'marks_lost' && other.kind === 'marks_lost'
}

export function describeHistory(finding: SourceUnreadable, overview: Overview): Described {
  return {
    title: 'The history cannot be read, so findings may be missing.',
    text: sentence(placeOf(finding, overview) + readable(finding.trouble, 300)),
    advice: remedyFor(finding.severity === 'action' ? 'history_error' : 'delay'),
  }
}

export function describeReplica({ severity, replica = '', trouble }: SourceUnreadable): Described {
  const address = readable(replica)
  return {
    title: 'The writes of a replica are missing here.',
    text: sentence(`The replica ${address} ${readable(trouble, 300)}`),
    detail: 'If it has died, this ends when the others have evicted it.',
    advice:
      severity === 'action' ? [{ text: `Check the replica ${address}.` }] : remedyFor('delay'),
  }
}

function placeOf({ replica }: StoreFailing | SourceUnreadable, { replicas }: Overview): string {
  return atReplica({ replica, isLocal: replicas.length > 0 })
}

export function describeSettling(
  { until, replicas }: SettlingAfterCrash,
  _: Overview,
  now: number,
): Described {
  const whose =
    replicas === undefined
      ? 'an earlier run or a dead replica'
      : `a silent replica or an earlier run at ${listFirst(replicas.map((one) => readable(one)))}`
  return {
    title: 'New owners may have to wait.',
    text: `Writes of ${whose} may still take effect, for another ${timeLeft(Date.parse(until), now)}.`,
    advice: [{ text: 'Wait. A restart of the proxy does not shorten this.' }],
  }
}

/** A change should reach the next replica within this time. */
const ROLLOUT_STEP_MS = 2 * 60_000

export function* judgeReplicaSettings({ reports }: Recorded): Iterable<Finding> {
  const [own, ...others] = reports
  if (own === undefined) return
  const differing = others.flatMap(({ replica = '', fencing }) => {
    const settings = differingSettings(own.fencing.digests, fencing.digests)
    return settings.length > 0 ? { replica, settings } : []
  })
  if (differing.length === 0) return
  yield {
    kind: 'modes_differ',
    severity: isRollout(reports) ? 'warning' : 'action',
    replicas: differing.map(({ replica }) => replica),
    settings: unique(differing.flatMap(({ settings }) => settings)),
  }
}

/**
 * Whether a replica has just been reloaded with new settings, or has just joined replicas that have
 * run for a while.
 */
function isRollout(reports: readonly ReplicaReport[]): boolean {
  const recent = reports.filter(({ fencing }) => fencing.ageMs < ROLLOUT_STEP_MS)
  return recent.some(({ fencing }) => fencing.isReloaded || recent.length < reports.length)
}

export function describeSettings({ severity, replicas, settings }: ModesDiffer): Described {
  const others = listFirst(replicas.map((address) => readable(address)))
  const names = settings.map((name) => readable(name))
  const what = listFirst(names, 10)
  const align = {
    text: `Give all replicas the same ${what}.`,
    why: 'Also compare their flags, such as --observe, and their environment. fencing-proxy check prints the effective configuration.',
  }
  const finish = {
    text: 'Finish the rollout.',
    why: 'The settings of a replica have just changed. If no other follows within two minutes, this needs action.',
  }
  return {
    title: 'The replicas differ in what they enforce.',
    text: `This replica differs from ${others} in ${what}.`,
    detail: 'One of them can let a write pass that another would refuse.',
    advice: [severity === 'action' ? align : finish],
  }
}

export function* judgeConditions({ reports, now }: Recorded): Iterable<Finding> {
  const workedAt = latest(routeRecords({ reports }).map(({ lastSuccessAt }) => lastSuccessAt))
  for (const { replica, conditions } of reports) {
    for (const condition of conditions) {
      const { severity, event, code, summary, cause, remedy, since, ways, highest } = condition
      // A replica may get only a scanner's connections, while the writes work at another one.
      if (event === 'handshake_failed' && workedAt > since) continue
      const end = condition.leftMs ? { endsAt: isoTime(now + condition.leftMs) } : {}
      const facts = { severity, replica, cause, ...ways, ...end }
      const at = isoTime(since)
      if (event === 'marks_lost')
        yield { kind: 'marks_lost', at, count: highest ? 1 : 0, ...highest, ...facts }
      else yield { kind: 'condition', event, code, summary, remedy, since: at, ...facts }
    }
  }
}

const MAX_LENGTH = 700

/**
 * Uses the texts that the replica has sent with the condition, so it also describes conditions that
 * this version does not know.
 */
export function describeCondition(
  finding: LastingCondition,
  { busy }: Overview,
  now: number,
): Described {
  const { event, code, summary, cause, remedy, since, endsAt, replica } = finding
  const text = atReplica(finding) + readable(cause, MAX_ERROR_LENGTH)
  // A setting or a path at the start keeps its case.
  const isName = event === 'config_warning' || /^\S*[A-Z.[/:-]/.test(text)
  const left = endsAt ? ` The wait lasts another ${timeLeft(Date.parse(endsAt), now)}.` : ''
  // A printed command acts on the responding replica, so it does not suit the condition of another.
  const steps = replica === undefined ? remedyOf(code) : undefined
  return {
    title: readable(summary, MAX_LENGTH),
    text: (isName ? text.replace(/\.?$/, '.') : sentence(text)) + left,
    detail: `The log has ${readable(event)}, since ${zonedTime(Date.parse(since), now)}.`,
    advice: inSequence([
      ...(steps ?? [{ text: readable(remedy, MAX_LENGTH) }]),
      ...(code === 'routesWaiting' ? adviseOnDraining(busy) : []),
    ]),
    ...(finding.cases !== undefined && describeWays(finding)),
  }
}

export function repeatsCondition(finding: LastingCondition, other: Finding): boolean {
  const { severity, event, cause, replica } = finding
  if (other.kind !== 'condition') return false
  if (repeatsWays(finding, other)) return true
  // A file that a reload has refused also differs from the settings in use.
  if (event === 'config_changed')
    return other.event === 'reload_failed' && other.replica === replica
  // Replicas share their settings, and so the notes about them.
  const isAlsoHere = other.replica === undefined && other.event === event && other.cause === cause
  return severity === 'note' && replica !== undefined && isAlsoHere
}

/** Replicas share their store and their routes, so several may refuse them in the same words. */
export function repeatsWays(finding: MarksLost | LastingCondition, other: Finding): boolean {
  const { cause, notes, cases, replica = '' } = finding
  if (cases === undefined || !('cases' in other) || (other.replica ?? '') >= replica) return false
  return other.cause === cause && String(other.notes) === String(notes)
}
