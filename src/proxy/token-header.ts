import { parseToken } from '../base/token.ts'
import type { Config } from '../config/config.ts'
import { parsePresented, type PresentedToken } from '../fence/seal.ts'
import type { RequestHeaders } from '../http/headers.ts'

/** The request header that carries the token. */
export interface TokenHeader {
  /** As configured. */
  readonly name: string
  /** Tokens come from the lease service, and so have a seal. */
  readonly hasSeals: boolean
  /** The one token of a request, or why there is none. */
  read(headers: RequestHeaders): PresentedToken | 'missing' | 'malformed'
}

export function tokenHeaderOf(config: Config): TokenHeader {
  const name = config.token.header
  const lowerCaseName = name.toLowerCase()
  const hasSeals = config.leases !== undefined
  return {
    name,
    hasSeals,
    read(headers) {
      const values = headers.all(lowerCaseName)
      const text = values[0]
      if (text === undefined) return 'missing'
      if (values.length > 1) return 'malformed'
      if (hasSeals) return parsePresented(text) ?? 'malformed'
      const token = parseToken(text)
      return token === undefined ? 'malformed' : { token, seal: undefined }
    },
  }
}
