/** How the upstream client treats a request. It says nothing about how the request is reported. */
export type Traffic = 'fenced write' | 'unfenced write' | 'read'

interface Treatment {
  /** The size of its pool. Each kind has its own, so that none can take the connections of another. */
  readonly connections: 'maxConnections' | 'maxReads'
  /** How long the upstream may be silent. */
  readonly timeout: 'responseTimeoutMs' | 'readTimeoutMs'
  /**
   * Whether a request that was fully sent continues after its client has disconnected. Such a request is also aborted
   * with a reset, so that the kernel sends no more of it.
   */
  readonly outlivesClient: boolean
  /** From when on a stop may end it before `shutdownTimeout`, if it seems to be endless. See `open-requests.ts`. */
  readonly stopMayEnd: 'never' | 'once it responds' | 'always'
}

// prettier-ignore
export const TRAFFIC = {
  'fenced write':   { connections: 'maxConnections', timeout: 'responseTimeoutMs', outlivesClient: true,  stopMayEnd: 'never' },
  'unfenced write': { connections: 'maxConnections', timeout: 'responseTimeoutMs', outlivesClient: true,  stopMayEnd: 'once it responds' },
  read:             { connections: 'maxReads',       timeout: 'readTimeoutMs',     outlivesClient: false, stopMayEnd: 'always' },
} as const satisfies Record<Traffic, Treatment>
