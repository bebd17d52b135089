/** Reports the requests of the lease API to the metrics, the log, the history and the records. */
import type { FastifyRequest } from 'fastify'
import { READS } from '../../config/config.ts'
import type { LeasableScopes } from '../../core/routing/leasable.ts'
import { MAX_SCOPE_BYTES } from '../../core/routing/scope.ts'
import { logFailure } from '../failure.ts'
import type { Recorder } from '../../evidence/records/recorder.ts'
import type { ReportDependencies } from '../proxy/dependencies.ts'
import type { LeaseApiEvents } from '../../core/lease/events.ts'
import { RELAYED } from '../../core/lease/relay.ts'
import type { AcquireBody } from '../../core/lease/schemas.ts'
import { mayAskAgain } from '../../core/lease/waiting-clients.ts'

type Shared = Pick<ReportDependencies, 'clients' | 'metrics' | 'log' | 'refusals' | 'history'>

interface Dependencies extends Shared {
  readonly scopes: LeasableScopes
  readonly recorder: Pick<
    Recorder,
    | 'recordValidLeaseRequest'
    | 'recordRefusedLeaseRequest'
    | 'recordInvalid'
    | 'countRefused'
    | 'recordHeldGrant'
  >
}

export function reportLeaseApi(dependencies: Dependencies): LeaseApiEvents {
  const { clients, metrics, log, refusals, history, recorder } = dependencies
  return {
    acquireEnded: (request, status) => recordAcquire(dependencies, request, status),
    refused: (request, status) => reportRefusal(dependencies, request, status),
    // Like a held lease, this is normal.
    tried(request) {
      const { id: requestId, method, raw, body } = request
      recordAcquire(dependencies, request, 409)
      refusals.info(
        {
          event: 'lease_refused',
          result: '503',
          requestId,
          method,
          scope: (body as AcquireBody).scope,
        },
        'a lease was refused, because its client would not wait any longer for older writes',
        () => clients.of(raw),
      )
    },
    forbidden({ id: requestId, method, raw }, scope, reason) {
      refusals.warn(
        { event: 'lease_refused', result: '403', requestId, method, scope, reason },
        'a request to the lease service was forbidden',
        () => clients.of(raw),
      )
    },
    timedOut: () => metrics.leaseTimeouts.inc(),
    held: (cause) => recorder.recordHeldGrant(cause),
    renewalEnded: (result) => metrics.leaseRenewals.inc({ result }),
    gaveUp(scope, holder, hasDisconnected) {
      history.note({
        event: 'lease_refused',
        scope,
        holder,
        result: hasDisconnected ? 'left' : undefined,
      })
    },
    leaderUnreachable(address, err) {
      refusals.warn(
        { event: 'leader_unreachable', address, err },
        'the leader did not respond; if this persists, check its `advertise` setting, and that this replica can reach that address',
      )
    },
    failed: (error) =>
      logFailure(log, 'lease_failed', error, 'the lease service failed unexpectedly'),
  }
}

/** Logs a refusal. Omits the path, which contains the secret lease id. */
function reportRefusal(
  { refusals, history, clients, scopes }: Dependencies,
  request: FastifyRequest,
  status: number,
): void {
  // `forbidden` logs a 403, because it knows the reason.
  if (status === 403) return
  // A 404 for a look-up means that the scope has no holder. That is an answer, not a refusal.
  if (status === 404 && !request.is404 && READS.has(request.method)) return
  const about = { result: status.toString(), requestId: request.id }
  const client = () => clients.of(request.raw)
  if (status === 410 && request.method === 'POST') {
    refusals.warn(
      { event: 'lease_renewal_failed', ...about },
      'a holder tried to renew a lease that has ended',
      client,
    )
    return
  }
  const line = { event: 'lease_refused', ...about, method: request.method }
  // Contention is normal, so it is not logged as a warning.
  if (status === 409) {
    const body = request.body as AcquireBody
    const { scope, holder } = body
    const asking = clients.holder(request.raw, holder ?? undefined)
    // A relayed request is recorded by the replica that knows the client. `WaitingClients` records
    // a wait.
    if (request.headers[RELAYED] === undefined && !mayAskAgain(body)) {
      history.note({ event: 'lease_refused', scope: scopes.find(scope) ?? scope, holder: asking })
    }
    refusals.info(
      { ...line, scope },
      'a lease was refused, because another client holds the scope',
      client,
    )
  } else if (status === 404 || status === 410) {
    refusals.info(line, 'a request to the lease service found no such lease or path', client)
  } else refusals.warn(line, 'a request to the lease service was refused', client)
}

/** The scope in the body of an invalid request, if no route allows it. */
function refusedName(body: unknown, scopes: LeasableScopes): string | undefined {
  const scope =
    typeof body === 'object' && body !== null && 'scope' in body ? body.scope : undefined
  if (typeof scope !== 'string' || scope === '') return undefined
  const isAllowed =
    scope.length <= MAX_SCOPE_BYTES && scope.isWellFormed() && scopes.find(scope) !== undefined
  return isAllowed ? undefined : scope
}

const REFUSED = {
  forbidden: 'The client may not have the lease that it asked for.',
  invalid: 'The request for a lease named a scope that no route allows, or had another error.',
}

/**
 * Records the result of a request for a lease. A 409 or a 5xx does not count as a mistake of the
 * client or of the settings.
 */
function recordAcquire(
  { recorder, clients, scopes }: Dependencies,
  { raw, headers, body }: FastifyRequest,
  status: number,
): void {
  // A relayed request is recorded by the replica that knows the client.
  if (headers[RELAYED] !== undefined) return
  if (status >= 500) {
    recorder.countRefused('leases')
    return
  }
  if (status < 400 || status === 409) {
    recorder.recordValidLeaseRequest()
    return
  }
  const from = clients.of(raw)
  const cause = status === 403 ? 'forbidden' : 'invalid'
  recorder.recordRefusedLeaseRequest(
    cause,
    from,
    status === 400 ? refusedName(body, scopes) : undefined,
  )
  // Also record the refusal as an invalid request. Any valid request ends the streak of refusals,
  // so a job that seldom runs would otherwise not be listed.
  const request = { reason: REFUSED[cause], method: raw.method, sender: from.client ?? from.remote }
  recorder.recordInvalid(request, undefined)
}
