/** The settings that decide who may own a scope or operate the proxy, with which tokens, and from which web pages. */
import * as z from 'zod'
import { formatToken, parseToken, type Token } from '../model/token.ts'
import { file, list, mapping, origin, report } from './values.ts'

const NAME = 'must be a name of up to 64 letters, digits and . _ @ -, such as billing'
const CERTIFICATE =
  "must be the identity in the client's certificate: its SPIFFE ID, else its common name, else its first DNS name"
const PREFIX =
  'must be the beginning of a scope, in whole segments and without * or {name}, such as /invoices; / covers every scope'

const credentials = {
  name: z.string({ error: NAME }).regex(/^[\w.@-]{1,64}$/, { error: NAME }),
  keyFile: file().exactOptional(),
  certificate: z.string({ error: CERTIFICATE }).regex(/\S/, { error: CERTIFICATE }).exactOptional(),
}

interface Entry {
  readonly name: string
  readonly keyFile?: string
  readonly certificate?: string
}

/** Each entry has a name of its own, and either keys or a certificate. */
function listOf<T extends Entry, I>(noun: string, keys: string, entry: z.ZodType<T, I>) {
  const checked = entry.superRefine(({ keyFile, certificate }, context) => {
    if (keyFile === undefined && certificate === undefined) {
      report(context, ['keyFile'], `must be given, unless the ${noun} has a certificate`)
    } else if (keyFile !== undefined && certificate !== undefined) {
      const message = `must not be given with keyFile; to accept either, list two ${noun}s`
      report(context, ['certificate'], message)
    }
  })
  const error = `must be a list of ${noun}s, each with ${keys}, and keyFile or certificate`
  return z.array(checked, { error }).superRefine((all, context) => {
    const names = new Set<string>()
    for (const [i, { name }] of all.entries()) {
      if (names.has(name)) report(context, [i, 'name'], `must differ from that of other ${noun}s`)
      names.add(name)
    }
  })
}

const scopes = list(
  z.string({ error: PREFIX }).regex(/^[^*{}]+$/, { error: PREFIX }),
  'must be a list of scope prefixes, such as [/invoices], or [/] for every scope',
)

export const clients = listOf('client', 'name, scopes', mapping({ ...credentials, scopes }))

export const operators = listOf('operator', 'a name', mapping(credentials))

/** The settings that list keys and certificates. */
export const ACCESS_LISTS = ['clients', 'operators'] as const

const MAX_TOKEN = "must be a token, such as '4294967295' or '1.4294967295'"

/** A YAML number is exact here, because the file reader keeps a number such as 1.10 as text. */
export const maxToken = z.codec(
  z.union([z.string(), z.number()], { error: MAX_TOKEN }),
  z.custom<Token>(),
  {
    decode: (input, context) => {
      const token = parseToken(input.toString().trim())
      if (token === undefined) context.issues.push({ code: 'custom', message: MAX_TOKEN, input })
      return token ?? z.NEVER
    },
    encode: formatToken,
  },
)

const ORIGIN = 'must be the origin of a web page, such as https://app.example, without path or *'

export const cors = mapping({
  origins: z.array(
    origin(ORIGIN).refine((text) => !text.includes('*'), { error: ORIGIN }),
    { error: 'must be a list of origins, such as [https://app.example]' },
  ),
})
