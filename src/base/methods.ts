/**
 * Methods that the IANA registry lists as safe, but that the proxy fences unless a route lets them pass. Some APIs
 * write with them.
 */
const READ_ONLY: ReadonlySet<string> = new Set(['PROPFIND', 'QUERY', 'REPORT', 'SEARCH'])

/** Whether a request with this method is meant to change nothing. */
export function isReadOnly(method: string): boolean {
  return READ_ONLY.has(method)
}
