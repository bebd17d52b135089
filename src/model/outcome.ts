/** What a transport has observed in a finished exchange, without any interpretation. */
export interface ExchangeFacts {
  /**
   * How much of the request has left this process. Bytes in the kernel's buffers count as sent,
   * because nothing shows whether they were read. It stays `part` if the rest follows a complete
   * success response. `messages`: the handshake of a WebSocket, and at least one message.
   */
  readonly sent: 'nothing' | 'part' | 'all' | 'messages'
  /** When the request's last bytes were sent, by `performance.now()`. */
  readonly lastSentAt?: number | undefined
  /**
   * Whole milliseconds from `lastSentAt` to the end of the exchange, without the time spent waiting
   * for the client to read. Undefined for a WebSocket, which stays open for as long as its client
   * likes. Also undefined if the exchange was waiting for the client's body, or was aborted for a
   * reason other than `timeout` or `unavailable`.
   */
  readonly upstreamMs?: number | undefined
  /**
   * The status of the response, if the response is complete. A WebSocket's response is complete
   * when the upstream closes the WebSocket.
   */
  readonly status?: number | undefined
  /**
   * The time from the request's first byte to the head of that response, or to its trailers.
   * Undefined if the head came before the request was completely sent.
   */
  readonly respondedAfterMs?: number | undefined
  /** Whether that response has `WWW-Authenticate`. Needed only if the response is early. */
  readonly hasChallenge?: boolean | undefined
  /** The values of `grpc-status` in the response's headers and trailers. */
  readonly grpcStatuses?: readonly number[] | undefined
  /** Whether the upstream may have got only a part of the body, and has not refused it. */
  readonly mayBeCutOff?: boolean | undefined
  /**
   * Set if the write is overdue or a stop has closed it, and the upstream has neither finished its
   * response nor closed the connection. The `performance.now()` time until which the proxy waits
   * for an overdue write.
   */
  readonly overdueUntil?: number | undefined
  /**
   * Set if the exchange of an overdue write goes on without its client. Resolves to the facts at the
   * end of that exchange, and never rejects.
   */
  readonly final?: Promise<ExchangeFacts> | undefined
  readonly endedBy: EndedBy
  readonly cause?: Error | undefined
  /** An explanation for the client, if `endedBy` alone does not identify the cause. */
  readonly detail?: string | undefined
}

export type EndedBy =
  /**
   * The upstream responded, closed or refused the connection, or sent something that is not HTTP.
   */
  | 'upstream'
  /**
   * The upstream was silent for `responseTimeout`. While a newer owner waits, the whole rest of the
   * response has to arrive within that time.
   */
  | 'timeout'
  /** Every connection was in use for `responseTimeout`, or too many connections are pinned. */
  | 'busy'
  | BufferFailure
  | Interruption

type BufferFailure =
  /** The body has outgrown `buffer`. */
  | 'oversized'
  /** The body could not be stored or read back. `cause` says why, in words for the client. */
  | 'unbuffered'

export type Interruption =
  /** A newer owner took over before the request was completely sent. */
  | 'overtaken'
  /** The client disconnected. */
  | 'left'
  /** The client stopped sending in the middle of its body. */
  | 'client-timeout'
  /** The proxy is stopping. */
  | 'stopping'
  /** The fence can no longer guarantee the order of the write. */
  | 'unavailable'

/**
 * An exchange as clients, logs and metrics see it. `responded`: a whole response came, with
 * `grpcStatus` if that is an error. `unsent`: nothing was sent. `unknown`: the request was sent at
 * least in part, and no whole response came.
 */
export type Outcome =
  | { readonly kind: 'responded'; readonly status: number; readonly grpcStatus?: number }
  | ({ readonly kind: 'unsent'; readonly why: UnsentReason } & Pick<
      ExchangeFacts,
      'cause' | 'detail'
    >)
  | ({ readonly kind: 'unknown'; readonly why: UnknownReason; readonly isOverdue?: true } & Pick<
      ExchangeFacts,
      'cause'
    >)

export type UnsentReason = 'unreachable' | 'busy' | BufferFailure | Interruption
export type UnknownReason = 'reset' | 'timeout' | Interruption

export function outcomeOf(facts: ExchangeFacts): Outcome {
  const { sent, status, overdueUntil, endedBy, cause, detail } = facts
  if (status !== undefined) {
    const grpcStatus = facts.grpcStatuses?.find((code) => code > 0)
    return grpcStatus ? { kind: 'responded', status, grpcStatus } : { kind: 'responded', status }
  }
  if (sent === 'nothing') {
    const why = endedBy === 'upstream' || endedBy === 'timeout' ? 'unreachable' : endedBy
    return { kind: 'unsent', why, cause, detail }
  }
  switch (endedBy) {
    case 'upstream':
    case 'busy':
    case 'oversized':
    case 'unbuffered':
      return { kind: 'unknown', why: 'reset', cause }
    default:
      return {
        kind: 'unknown',
        why: endedBy,
        cause,
        ...(overdueUntil !== undefined && { isOverdue: true }),
      }
  }
}
