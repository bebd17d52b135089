// Makes a call under a lease, through grpc-haproxy.cfg and a proxy with grpc.yaml.
//
// A refused call fails with FAILED_PRECONDITION, or with UNAVAILABLE if it may be retried. The error's message is the
// proxy's result, such as "stale".
import { Metadata, credentials, loadPackageDefinition } from '@grpc/grpc-js'
import { loadSync } from '@grpc/proto-loader'
import { FencingClient } from 'fencing-proxy-client'

const { Jobs } = loadPackageDefinition(loadSync('jobs.proto')).jobs
export const jobs = new Jobs('127.0.0.1:50051', credentials.createInsecure())

export function call(lease, method, request, options = {}) {
  const metadata = new Metadata()
  for (const [name, value] of Object.entries(lease.headers)) metadata.set(name, value)
  return new Promise((resolve, reject) => {
    jobs[method](request, metadata, options, (error, reply) =>
      error ? reject(error) : resolve(reply),
    )
  })
}

await new FencingClient('http://127.0.0.1:8080').withLease({ scope: '/jobs/17' }, async (lease) => {
  await call(lease, 'setState', { id: 17, state: 'done' })
})
