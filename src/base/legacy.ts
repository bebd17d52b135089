/**
 * The values of the setting `legacy`. Each restores one unsafe behaviour of the first build of
 * 0.1.0.
 */
export const LEGACY = ['bare-tokens', 'marks-in-errors', 'any-lease-name', 'remote-scopes'] as const
export type Legacy = (typeof LEGACY)[number]

/**
 * For each `legacy` value, the `hint` of the refusals that the value would change. A hint describes
 * the safe alternative, and does not mention the value.
 */
export const LEGACY_HINTS: Readonly<Record<Legacy, string>> = {
  'bare-tokens':
    'Send the token of the lease response, not its number, or let fencing-proxy run send it.',
  'marks-in-errors':
    "To see the owner and what happened, run fencing-proxy show SCOPE on the proxy's machine.",
  'any-lease-name':
    "To see the scope of a path, run fencing-proxy check PATH with the proxy's configuration.",
  'remote-scopes': "To list the scopes, run fencing-proxy scopes on the proxy's machine.",
}
