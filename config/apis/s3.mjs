// Uploads an object under a lease, through a proxy with s3.yaml.
//
// A stale request gets 409, which the SDK reports as a parsing error. To recognize it, check whether
// error.$response.headers['fencing-result'] is 'stale'. With a presigned URL, use lease.fetch(url, ...).
import { S3 } from '@aws-sdk/client-s3'
import { FencingClient } from 'fencing-proxy-client'

const endpoint = 'http://127.0.0.1:8080'

export function connect(lease) {
  const s3 = new S3({ endpoint, forcePathStyle: true })
  const addToken = (next) => (args) => {
    // Copy the request, or a retry would sign the added headers.
    const request = args.request.clone()
    Object.assign(request.headers, lease.headers)
    return next({ ...args, request })
  }
  // This step runs after signing.
  s3.middlewareStack.add(addToken, { step: 'deserialize' })
  return s3
}

await new FencingClient(endpoint).withLease({ scope: '/reports/17' }, async (lease) => {
  await connect(lease).putObject({ Bucket: 'reports', Key: '17/Acme Inc./r.pdf', Body: 'done' })
})
