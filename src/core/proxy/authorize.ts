/** Checks a request against `clients` and `token.max`, before the fence sees any of its tokens. */
import { formatToken } from '../../model/token.ts'
import type { Clients } from '../../http/client.ts'
import { credentialsOf } from '../../http/permissions.ts'
import type { Claim, Comparison } from './claims.ts'
import type { Request } from './request.ts'
import type { ProxySettings } from './settings.ts'
import { refused, type RefusedWrite } from './write-event.ts'

/** Refuses the first claim that the sender may not make, if there is one. */
export function authorize(
  { permissions, config }: ProxySettings,
  clients: Clients,
  { req }: Request,
  { claims, route: { label: route } }: Comparison,
): RefusedWrite | undefined {
  const refuse = ({ scope, token }: Claim, result: 'forbidden' | 'malformed', detail: string) =>
    refused(route, { route, scope, token }, result, { detail })
  if (permissions !== undefined && claims.some(isUnsealed)) {
    const denial = permissions.check(credentialsOf(req, clients), claims.filter(isUnsealed))
    if (denial !== undefined)
      return refuse(denial, 'forbidden', `${denial.detail} Nothing was forwarded.`)
  }
  const { max } = config.token
  if (max === undefined) return undefined
  const claim = claims.find(({ token }) => token > max)
  if (claim === undefined) return undefined
  const detail = `The token is above token.max, which is ${formatToken(max)}. Nothing was recorded or forwarded. Check that it comes from your lock service, and is not a timestamp.`
  return refuse(claim, 'malformed', detail)
}

/**
 * A sealed token needs no permission, because its seal proves that the proxy issued it. Tokens can
 * have seals only with leases on, and `verify` then checks them.
 */
function isUnsealed({ seal }: Claim): boolean {
  return seal === undefined
}
