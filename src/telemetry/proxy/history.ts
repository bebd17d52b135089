/**
 * Adds writes, and refused reads, to the history. A request with several scopes gets a separate
 * entry in each.
 */
import { outcomeOf, type ExchangeFacts, type Outcome } from '../../model/outcome.ts'
import type { Sender, WriteInfo } from '../../model/sender.ts'
import { BRIEF_MS } from '../../evidence/history/history.ts'
import { READ_RESULTS } from '../../explain/scope/entries.ts'
import { REFUSALS } from '../../http/problems.ts'
import type { WriteEvent } from '../../core/proxy/write-event.ts'
import type { Request } from '../../core/proxy/request.ts'
import type { ReportDependencies } from './dependencies.ts'
import type { RefusalReport } from '../../core/proxy/refusal.ts'
import { describeSender } from '../../core/proxy/sender.ts'

export function noteWrite(
  deps: ReportDependencies,
  request: Request,
  event: WriteEvent,
  refusal: RefusalReport | undefined,
): void {
  const { history } = deps
  const { write } = event
  const sender = write.sender ?? senderOf(deps, request)
  if (event.kind === 'disconnected') {
    if (event.at === 'commit') return
    for (const { route, scope, token } of write.parts ?? [write])
      history.note({ event: 'barrier_timeout', route, scope, token, result: 'left' }, sender)
  } else if (event.kind !== 'refused' && event.decision === 'accepted')
    noteEnd(deps, write, event.outcome, event.upstreamMs, sender)
  if (refusal === undefined) return
  noteCauses(deps, refusal, sender)
  if (write.parts === undefined) return
  const { event: name = 'write_refused', causes } = refusal
  for (const { route, scope, token } of write.parts.filter((part) => !causes.includes(part)))
    history.note({ event: name, route, scope, token, result: 'other_scope' }, sender)
}

/** Notes the real end of a write that has gone on after its timeout. */
export function noteOverdueEnd(
  deps: ReportDependencies,
  write: WriteInfo,
  facts: ExchangeFacts,
): void {
  noteEnd(deps, write, outcomeOf(facts), facts.upstreamMs, write.sender, true)
}

function noteEnd(
  { history }: ReportDependencies,
  write: WriteInfo,
  outcome: Outcome,
  upstreamMs: number | undefined,
  sender: WriteInfo['sender'],
  wasOverdue = false,
): void {
  if (outcome.kind === 'unsent') return
  const { sentAt = Infinity, request } = write
  const tookMs = sentAt === Infinity ? (upstreamMs ?? 0) : Math.ceil(performance.now() - sentAt)
  const settleMs = request && request.settleMs > 0 ? Math.ceil(request.settleMs) : undefined
  const event = outcome.kind === 'unknown' ? 'outcome_unknown' : 'write'
  const result = resultOf(outcome, wasOverdue, settleMs !== undefined)
  for (const { route, scope, token, isOverlapped, overtakenBy } of write.parts ?? [write]) {
    // Without its duration, a write that ends after a takeover would seem to have been stale.
    const durationMs = tookMs >= BRIEF_MS || overtakenBy !== undefined ? tookMs : undefined
    if (event !== 'write' || isOverlapped !== true)
      history.note({ event, route, scope, token, result, durationMs, settleMs }, sender)
  }
}

/** Undefined for an ordinary write, so that those share an entry whatever their status is. */
function resultOf(outcome: Outcome, wasOverdue: boolean, settles: boolean): string | undefined {
  if (outcome.kind !== 'responded') return wasOverdue ? 'overdue' : outcome.why
  const { status, grpcStatus } = outcome
  if (status < 400 && grpcStatus !== undefined) return `grpc ${grpcStatus}`
  return status >= 400 || settles || wasOverdue ? String(status) : undefined
}

export function noteWait({ history }: ReportDependencies, write: WriteInfo, ms: number): void {
  if (ms < BRIEF_MS) return
  const durationMs = Math.round(ms)
  for (const { route, scope, token } of write.parts ?? [write])
    history.note({ event: 'barrier_wait', route, scope, token, durationMs }, write.sender)
}

/**
 * Notes a write that is forwarded although the fence would refuse it. A stale or unissued token
 * gets the same entries as in a refusal, with the result `observed`.
 */
export function noteUnenforced(
  deps: ReportDependencies,
  request: Request,
  { route, scope }: WriteInfo,
  refusal: RefusalReport,
): void {
  const { result } = refusal
  const sender = senderOf(deps, request)
  if (result === 'stale' || result === 'unissued') noteCauses(deps, refusal, sender, 'observed')
  else deps.history.note({ event: 'write_passed', route, scope, result }, sender)
}

export function noteRefusedRead(
  deps: ReportDependencies,
  request: Request,
  refusal: RefusalReport,
  mode: 'enforce' | 'observe',
): void {
  const { result, causes } = refusal
  const sender = senderOf(deps, request)
  if (mode === 'enforce' || result === 'stale' || result === 'unissued')
    noteCauses(deps, refusal, sender, READ_RESULTS[mode])
  else
    for (const { route, scope } of causes)
      deps.history.note({ event: 'write_passed', route, scope, result }, sender)
}

function noteCauses(
  { history }: ReportDependencies,
  refusal: RefusalReport,
  sender: () => Sender,
  result?: string,
): void {
  const event = REFUSALS[refusal.result].history
  if (event === undefined) return
  for (const { route, scope, token, overtakenBy, isBelowFloor } of refusal.causes) {
    // Omit a mark that comes from the issue floor, because readers of the history treat `mark` as
    // the token of a newer owner.
    const mark = isBelowFloor === true ? undefined : (overtakenBy ?? refusal.highest)
    history.note(
      event === 'write_refused'
        ? {
            event: refusal.event ?? event,
            route,
            scope,
            token,
            result: refusal.hold ?? refusal.result,
          }
        : { event, route, scope, token, mark, result },
      sender,
    )
  }
}

function senderOf({ clients }: ReportDependencies, request: Request): () => Sender {
  return () => describeSender(clients, request)
}
