/** The values of the setting `legacy`. Each restores one unsafe behaviour of the first build of 0.1.0. */
export const LEGACY = ['bare-tokens', 'marks-in-errors', 'any-lease-name', 'remote-scopes'] as const
export type Legacy = (typeof LEGACY)[number]

/**
 * The `hint` in a refusal that a value would change. Most readers are new users, so it begins with the safe way. A
 * program that relies on the old behaviour meets the same refusal, so it also names the value.
 */
export const LEGACY_HINTS: Readonly<Record<Legacy, string>> = {
  'bare-tokens':
    'Send the token of the lease response, not its number, or let fencing-proxy run send it. The unsafe setting legacy: [bare-tokens] is only for older programs that cannot.',
  'marks-in-errors':
    "To see the owner and what happened, run fencing-proxy show SCOPE on the proxy's machine. The unsafe setting legacy: [marks-in-errors] is only for older programs that read the owner's number here.",
  'any-lease-name':
    "To see the scope of a path, run fencing-proxy check PATH with the proxy's configuration. The unsafe setting legacy: [any-lease-name] is only for older programs that lease other names.",
  'remote-scopes':
    "To list the scopes, run fencing-proxy scopes on the proxy's machine. The unsafe setting legacy: [remote-scopes] is only for older programs on other hosts.",
}
