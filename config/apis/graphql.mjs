// Sends a mutation under a lease, through a proxy with graphql.yaml.
//
// A stale request fails with error.response.status 409.
import { FencingClient } from 'fencing-proxy-client'
import { GraphQLClient } from 'graphql-request'

const url = 'http://127.0.0.1:8080'

export function connect(lease) {
  return new GraphQLClient(`${url}/graphql`, { headers: lease.headers })
}

await new FencingClient(url).withLease({ scope: '/jobs/17' }, async (lease) => {
  await connect(lease).request('mutation { setState(id: 17, state: "done") }')
})
