/** Writes and reads the URL of an app that listens on a TCP port of its Pod. Pure. */

/**
 * The variable with the Pod's IP address. It lacks the prefix FENCING_PROXY_, because it is not a
 * setting.
 */
export const POD_IP_VARIABLE = 'FENCING_POD_IP'

/**
 * The Pod's address as the host of a URL. It is in brackets because it may be IPv6. The proxy
 * accepts brackets around an IPv4 address too.
 */
export const POD_ADDRESS = `[$(${POD_IP_VARIABLE})]`

/** Whether the annotations make the sidecar connect to a loopback port. */
export function isAppOnLoopback(given: Readonly<Record<string, unknown>>): boolean {
  return given['app-socket'] === undefined && given['app-address'] !== 'pod'
}

export function appUrl(address: 'loopback' | 'pod' | undefined, port: number): string {
  return `http://${address === 'pod' ? POD_ADDRESS : '127.0.0.1'}:${port}`
}

/** The port in a URL that `appUrl` wrote; undefined for any other. */
export function portOfAppUrl(url: string): number | undefined {
  const port = Number(/:(\d+)$/.exec(url)?.[1])
  return [appUrl('loopback', port), appUrl('pod', port)].includes(url) ? port : undefined
}
