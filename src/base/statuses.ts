/** Whether servers reject a `Host` that they do not know with this status. */
export function mayRejectHost(status: number): boolean {
  return status === 400 || status === 403 || status === 421
}
