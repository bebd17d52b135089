/**
 * How an exchange ended. `responded`: a whole response came. `unsent`: nothing was sent. `unknown`:
 * the request was sent at least in part, and no whole response came.
 *
 * `early`: the response was complete while part of the request had not left this process. The upstream
 * may go on applying what it has. A response that begins during the upload and ends after it is not
 * early. Bytes in the kernel's buffers count as sent, because nothing shows whether they were read.
 * Nor is a 401 early if the rest of the upload was sent after it, to keep a pinned connection.
 */
export type Outcome =
  | { readonly kind: 'responded'; readonly status: number; readonly early?: true }
  | {
      readonly kind: 'unsent'
      readonly why: UnsentReason
      readonly cause?: Error
      /** For the client, if the reason alone would not name the cause. */
      readonly detail?: string
    }
  | { readonly kind: 'unknown'; readonly why: UnknownReason; readonly cause?: Error }

export type UnsentReason =
  /** No connection could be made. */
  | 'unreachable'
  /** Every connection was in use for `responseTimeout`, or too many are pinned. */
  | 'busy'
  | 'overtaken'
  | 'left'
  | 'client-timeout'
  | 'stopping'
  /** The fence can no longer guarantee the order of the write. */
  | 'unavailable'

export type UnknownReason =
  /** The connection failed, or the response was truncated or was not HTTP. */
  | 'reset'
  /**
   * The upstream was silent for `responseTimeout`. While a newer owner waits, the whole rest of the
   * response has to arrive within that time.
   */
  | 'timeout'
  /** A newer owner took over before the request was completely sent. */
  | 'overtaken'
  /** The client disconnected in the middle of its body. */
  | 'left'
  /** The client stopped sending in the middle of its body. */
  | 'client-timeout'
  /** Aborted, because the proxy is stopping. */
  | 'stopping'
  /** Aborted, because the fence could no longer guarantee the order of the write. */
  | 'unavailable'
