// Adds a document under a lease, through a proxy with meilisearch.yaml.
//
// A stale write fails with error.response.status 409.
import { FencingClient } from 'fencing-proxy-client'
import { Meilisearch } from 'meilisearch'

const host = 'http://127.0.0.1:8080'

export function connect(lease) {
  return new Meilisearch({
    host,
    apiKey: process.env.MEILI_API_KEY,
    requestInit: { headers: lease.headers },
  })
}

await new FencingClient(host).withLease({ scope: '/indexes/books' }, async (lease) => {
  const books = connect(lease).index('books')
  const task = await books.addDocuments([{ id: 1, title: 'Emma' }]).waitTask({ timeout: 0 })
  if (task.status !== 'succeeded') throw new Error(task.error?.message ?? task.status)
})
