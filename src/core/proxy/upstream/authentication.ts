import type { ResponseHead } from './http1/parser.ts'

/** Recognizes the schemes that authenticate a connection instead of a request (RFC 4559, 6). */

/** The scheme begins a header value, or an item of a list. A false match only costs a connection. */
const SCHEME = /(?:^|,)\s*(?:NTLM|Negotiate|Nego2|Kerberos|PKU2U|CredSSP)/i

/** Whether the request headers, alternating names and values, carry credentials of such a scheme. */
export function hasConnectionCredentials(headers: readonly string[]): boolean {
  return namesScheme(headers, 'authorization')
}

/** Whether the response shows that the upstream may keep an identity for its connection. */
export function authenticatesConnection({ headers, names }: ResponseHead): boolean {
  return names.includes('persistent-auth') || namesScheme(headers, 'www-authenticate')
}

function namesScheme(headers: readonly string[], wanted: string): boolean {
  for (let i = 0; i + 1 < headers.length; i += 2) {
    const name = headers[i] as string
    if (name.length !== wanted.length || name.toLowerCase() !== wanted) continue
    if (SCHEME.test(headers[i + 1] as string)) return true
  }
  return false
}
