export interface Address {
  /** A name or an IP address; IPv6 without brackets. */
  readonly host: string
  /** 0 lets the system choose. */
  readonly port: number
}

export interface SocketPath {
  /** An absolute path. */
  readonly path: string
}

/** Formats an address as in the configuration: `host:port`, or `unix:/run/jobs/fence.sock`. */
export function formatAddress(place: Address | SocketPath): string {
  if ('path' in place) return `unix:${place.path}`
  const { host, port } = place
  return `${host.includes(':') ? `[${host}]` : host}:${port}`
}
