/** The fields and messages of a refusal's events, in one scope of the write. */
import type { WriteInfo } from '../../base/sender.ts'
import { formatToken, type Token } from '../../base/token.ts'
import { REFUSALS, type Refusal, type RefusalEvent } from '../../http/problems.ts'
import type { Request } from '../request.ts'
import type { ReportDependencies } from './dependencies.ts'
import { describeSender } from './sender.ts'

/** A write that is refused. In observe mode it only would be. */
export interface Refused {
  readonly request: Request
  readonly refusal: Refusal
  readonly mode: 'enforce' | 'observe'
  /** Replaces `write_refused`. */
  readonly event?: 'barrier_timeout' | undefined
  readonly detail: string | undefined
  /** The mark with which the token was compared. */
  readonly highest: Token | undefined
}

export function noteCause(
  { history, clients }: ReportDependencies,
  event: RefusalEvent,
  refused: Refused,
  { route, scope, token, overtakenBy }: WriteInfo,
): void {
  const sender = () => describeSender(clients, refused.request)
  if (event === 'write_refused') {
    const result = refused.refusal
    history.note({ event: refused.event ?? event, route, scope, token, result }, sender)
    return
  }
  const result = refused.mode === 'observe' ? 'observed' : undefined
  history.note({ event, route, scope, token, mark: overtakenBy ?? refused.highest, result }, sender)
}

export function logCause(
  deps: ReportDependencies,
  event: RefusalEvent,
  refused: Refused,
  part: WriteInfo,
): void {
  switch (event) {
    case 'write_refused':
      logRefused(deps, refused, part, REFUSALS[refused.refusal].title, refused.detail)
      return
    case 'stale_write':
    case 'unissued_write':
      logBadToken(deps, event, refused, part)
      return
    case 'superseded':
      logSuperseded(deps, refused, part)
      return
    default:
      event satisfies never
  }
}

/** Reports a scope that did not cause the refusal. */
export function reportOtherScope(
  deps: ReportDependencies,
  refused: Refused,
  part: WriteInfo,
): void {
  const event = refused.event ?? 'write_refused'
  const { route, scope, token } = part
  deps.history.note({ event, route, scope, token, result: 'other_scope' }, () =>
    describeSender(deps.clients, refused.request),
  )
  logRefused(deps, refused, part, 'The write was refused in another of its scopes')
}

function logRefused(
  { refusals, clients }: ReportDependencies,
  { request, refusal, event }: Refused,
  { route, scope, token }: WriteInfo,
  message: string,
  reason?: string,
): void {
  refusals.warn({ event: event ?? 'write_refused', result: refusal, route }, message, () => ({
    scope,
    token: formatIfAny(token),
    reason,
    ...describeSender(clients, request),
  }))
}

const BAD_TOKEN = {
  stale_write: {
    enforce: 'a write with a stale token was refused',
    observe: 'a write with a stale token was forwarded: this route only observes',
  },
  unissued_write: {
    enforce: 'a write with an unissued token was refused',
    observe: 'a write with an unissued token was forwarded: this route only observes',
  },
} as const

function logBadToken(
  { refusals, clients }: ReportDependencies,
  event: keyof typeof BAD_TOKEN,
  { request, mode, highest, detail }: Refused,
  { route, scope, token, overtakenBy }: WriteInfo,
): void {
  refusals.warn({ event, mode, route }, BAD_TOKEN[event][mode], () => ({
    scope,
    token: formatIfAny(token),
    highest: formatIfAny(overtakenBy ?? highest),
    reason: detail,
    ...describeSender(clients, request),
  }))
}

function logSuperseded(
  { log, clients }: ReportDependencies,
  { request }: Refused,
  { route, scope, token, overtakenBy }: WriteInfo,
): void {
  log.info(
    {
      event: 'superseded',
      route,
      scope,
      token: formatIfAny(token),
      highest: formatIfAny(overtakenBy),
      requestId: request.id,
      ...clients.of(request.req),
    },
    'a newer owner took over before this write was fully sent',
  )
}

function formatIfAny(token: Token | undefined): string | undefined {
  return token === undefined ? undefined : formatToken(token)
}
