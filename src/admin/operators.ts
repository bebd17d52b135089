/**
 * Serves operators on the data port. This file decides who is one, and `routes.ts` what they may do.
 *
 * Only the replica that receives a request checks it. It asks the others as it does for the admin
 * socket, so no key leaves it. Every request is a POST, because 2.0.0 would forward a GET.
 */
import type { IncomingMessage, RequestListener } from 'node:http'
import { OPERATOR_PATH } from '../explain/views.ts'
import type { Clients } from '../http/client.ts'
import { sendContinue, type Endpoint } from '../http/endpoint.ts'
import { drop } from '../http/net/drop.ts'
import { credentialsOf, type Permissions } from '../http/permissions.ts'
import { withoutOrigin } from '../http/target.ts'

interface Settings {
  readonly operators: Permissions
  readonly config: { readonly clientTimeoutMs: number }
}

/** No request content can forge an entry. */
const names = new WeakMap<IncomingMessage, string>()

/** The operator who has sent this request to the data port, if any. */
export function operatorOf(req: IncomingMessage): string | undefined {
  return names.get(req)
}

const PREFIX = `${OPERATOR_PATH}/`

export function createOperatorEndpoint(
  settings: () => Settings,
  clients: Clients,
  admin: RequestListener,
): Endpoint {
  return {
    // It also covers them without `operators`, so that a stranger cannot tell whether there are any.
    covers: ({ req }) => req.method === 'POST' && withoutOrigin(req.url ?? '').startsWith(PREFIX),
    async handle(request, report) {
      const { req, res, id, headers, upgrade } = request
      const { operators, config } = settings()
      const name = operators.nameOf(credentialsOf(req, clients))
      // A browser adds a client certificate to the requests of any page, but also `Origin`.
      if (name === undefined || headers.has('origin') || upgrade !== undefined) {
        report.reject('not-an-operator')
        return
      }
      report.count('answered')
      if (res.closed) return
      names.set(req, name)
      req.url = withoutOrigin(req.url ?? '')
      res.setHeader('X-Request-Id', id)
      const late = setTimeout(() => req.complete || drop(req.socket), config.clientTimeoutMs)
      const closed = new Promise((resolve) => res.once('close', resolve))
      sendContinue(request)
      admin(req, res)
      await closed
      clearTimeout(late)
    },
  }
}
