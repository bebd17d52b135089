// Writes two documents under their leases, through a proxy with couchdb.yaml.
//
// A stale request fails with error.status 412.
import { FencingClient } from 'fencing-proxy-client'
import PouchDB from 'pouchdb'

const url = 'http://127.0.0.1:8080'

export function connect(lease, database) {
  return new PouchDB(`${url}/${database}`, {
    fetch(target, options) {
      for (const [name, value] of Object.entries(lease.headers)) options.headers.set(name, value)
      return PouchDB.fetch(target, options)
    },
  })
}

await new FencingClient(url).withLeases({ scopes: ['/jobs/a', '/jobs/b'] }, async (leases) => {
  await connect(leases, 'jobs').bulkDocs([{ _id: 'a' }, { _id: 'b' }])
})
