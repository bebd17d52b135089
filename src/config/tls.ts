/** TLS settings. Certificates and keys are paths of PEM files. */
import * as z from 'zod'
import { file, mapping, report } from './values.ts'

const SERVER_NAME = "must be the name in the server's certificate"

/** For connections that the proxy opens. */
export const clientTls = mapping({
  ca: file().exactOptional(),
  cert: file().exactOptional(),
  key: file().exactOptional(),
  serverName: z.string({ error: SERVER_NAME }).min(1, { error: SERVER_NAME }).exactOptional(),
}).superRefine(({ cert, key }, context) => {
  if (cert !== undefined && key === undefined) report(context, ['key'], 'must be given with cert')
  if (key !== undefined && cert === undefined) report(context, ['cert'], 'must be given with key')
})

/** For connections that the proxy accepts. */
export const serverTls = mapping({
  cert: file(),
  key: file(),
  clientCa: file().exactOptional(),
})
