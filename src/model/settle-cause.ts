/** Why a write settles, for those who wait for it. It decides nothing. Pure. */
import type { ExchangeFacts } from './outcome.ts'
import { isAnswered, isGrpcServerError, isGrpcTimeout, type SettleRule } from './settle.ts'

export type SettleCause =
  /** The upstream has sent a status after which it may still be working. */
  | { readonly is: 'status'; readonly status: number; readonly isSettleConfigured: boolean }
  /** The same, in `grpc-status`. */
  | { readonly is: 'grpc'; readonly status: number }
  /** The write was overdue, and the proxy has closed its connection. */
  | { readonly is: 'overdue' }
  | { readonly is: 'unknown' }

export function settleCauseOf(facts: ExchangeFacts, rule: SettleRule): SettleCause {
  if (facts.overdueUntil !== undefined) return { is: 'overdue' }
  const status = facts.grpcStatuses?.find((code) => isGrpcServerError(code) || isGrpcTimeout(code))
  if (status !== undefined) return { is: 'grpc', status }
  // A final status settles only if it came before the end of the upload.
  if (!isAnswered(facts) || rule.finalStatuses.includes(facts.status)) return { is: 'unknown' }
  return { is: 'status', status: facts.status, isSettleConfigured: rule.isConfigured }
}
