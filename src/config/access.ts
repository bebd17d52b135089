/** The settings that decide who may own a scope, with which tokens, and from which web pages. */
import * as z from 'zod'
import { formatToken, parseToken, type Token } from '../model/token.ts'
import { file, list, mapping, origin, report } from './values.ts'

const NAME = 'must be a name of up to 64 letters, digits and . _ @ -, such as billing'
const CERTIFICATE =
  "must be the identity in the client's certificate: its SPIFFE ID, else its common name, else its first DNS name"
const PREFIX =
  'must be the beginning of a scope, in whole segments and without * or {name}, such as /invoices; / covers every scope'

const client = mapping({
  name: z.string({ error: NAME }).regex(/^[\w.@-]{1,64}$/, { error: NAME }),
  keyFile: file().exactOptional(),
  certificate: z.string({ error: CERTIFICATE }).regex(/\S/, { error: CERTIFICATE }).exactOptional(),
  scopes: list(
    z.string({ error: PREFIX }).regex(/^[^*{}]+$/, { error: PREFIX }),
    'must be a list of scope prefixes, such as [/invoices], or [/] for every scope',
  ),
}).superRefine(({ keyFile, certificate }, context) => {
  if (keyFile === undefined && certificate === undefined) {
    report(context, ['keyFile'], 'must be given, unless the client has a certificate')
  } else if (keyFile !== undefined && certificate !== undefined) {
    const message = 'must not be given with keyFile; to accept either, list two clients'
    report(context, ['certificate'], message)
  }
})

export const clients = z
  .array(client, {
    error: 'must be a list of clients, each with name, scopes, and keyFile or certificate',
  })
  .superRefine((all, context) => {
    const names = new Set<string>()
    for (const [i, { name }] of all.entries()) {
      if (names.has(name)) report(context, [i, 'name'], 'must differ from that of other clients')
      names.add(name)
    }
  })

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
