/** The values of the setting `legacy`. Each restores one unsafe behaviour of commit 05c7c57. */
export const LEGACY = ['bare-tokens', 'marks-in-errors', 'any-lease-name', 'remote-scopes'] as const
export type Legacy = (typeof LEGACY)[number]

/** The `hint` in the refusal that a program meets if it relies on the old behaviour. */
export const LEGACY_HINTS: Readonly<Record<Legacy, string>> = {
  'bare-tokens': 'Older programs that cannot send a seal need the setting legacy: [bare-tokens].',
  'marks-in-errors': "Older programs that read the owner's number here need the setting legacy: [marks-in-errors].", // prettier-ignore
  'any-lease-name': 'Older programs that lease other names need the setting legacy: [any-lease-name].', // prettier-ignore
  'remote-scopes': 'Older programs on other hosts need the setting legacy: [remote-scopes].',
}
